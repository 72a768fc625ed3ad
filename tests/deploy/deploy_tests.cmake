# Tests of the deployment files and the manual, one ctest entry per file. The sanitizer builds do not repeat them.
if(ONCEGATE_SANITIZE)
  return()
endif()

foreach(name credentials drain image compose monitoring manual pages commands standard_yaml admin_openapi schema
    old_configurations)
  oncegate_python_test("deploy: ${name}" deploy deploy/${name}_test.py)
endforeach()
foreach(name kubernetes workflow)
  oncegate_python_test("deploy: ${name}" deploy deploy/${name}_test.py FULL)
endforeach()
