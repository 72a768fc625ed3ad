# What people deploy with, held against the built program: one ctest a file. Once is enough, so the sanitizer builds leave them out.
if(ONCEGATE_SANITIZE)
  return()
endif()

foreach(name credentials drain image compose monitoring manual pages commands standard_yaml)
  oncegate_python_test("deploy: ${name}" deploy deploy/${name}_test.py)
endforeach()
foreach(name kubernetes package workflow)
  oncegate_python_test("deploy: ${name}" deploy deploy/${name}_test.py FULL)
endforeach()
