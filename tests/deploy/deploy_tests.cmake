# What people deploy with, held against the built program: one ctest a file. Once is enough, so the sanitizer builds leave them out.
if(ONCEGATE_SANITIZE)
  return()
endif()

foreach(name credentials drain image compose kubernetes monitoring package manual pages commands)
  add_test(NAME "deploy: ${name}" COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_LIST_DIR}/${name}_test.py)
  set_tests_properties("deploy: ${name}" PROPERTIES TIMEOUT 300 LABELS deploy ENVIRONMENT "ONCEGATE_BIN=$<TARGET_FILE:oncegate>")
endforeach()
