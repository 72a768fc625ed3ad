# The middleware in deploy/examples/receipts. The default tier runs only Django with SQLite.
oncegate_python_test("receipts: DjangoSqlite middleware" system receipts/conformance_test.py DjangoSqlite)
oncegate_python_test("receipts: short run" system receipts/faults_test.py Short)

foreach(stack DjangoPostgres FastapiPostgres ExpressMariadb ExpressPostgres GoSqlite GoPostgres)
  oncegate_python_test("receipts: ${stack} middleware" system receipts/conformance_test.py ${stack} FULL)
endforeach()
foreach(run DjangoPostgres FastapiPostgres ExpressMariadb GoSqlite AsyncDelivery Completer Outbox)
  oncegate_python_test("receipts: ${run} with faults" system receipts/faults_test.py ${run} FULL)
  set_tests_properties("receipts: ${run} with faults" PROPERTIES TIMEOUT 1800 PROCESSORS 2)
endforeach()
oncegate_python_test("receipts: comparison of policies" system receipts/compare.py FULL)
