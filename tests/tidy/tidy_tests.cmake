# Lint checks, registered as one test each. They read only the sources, so the sanitizer builds do not repeat them.
if(ONCEGATE_SANITIZE)
  return()
endif()

foreach(rule layering banned_calls coroutine_traps leftovers tree format links)
  add_test(NAME "tidy: ${rule}" COMMAND ${run_python_test} ${CMAKE_CURRENT_SOURCE_DIR}/tidy/test_${rule}.py)
  set_tests_properties("tidy: ${rule}" PROPERTIES LABELS tidy SKIP_RETURN_CODE 77 TIMEOUT 60)
endforeach()
