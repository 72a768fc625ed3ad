# Lint checks, registered as one test each. They read only the sources, so the sanitizer builds do not repeat them.
if(ONCEGATE_SANITIZE)
  return()
endif()

foreach(rule layering banned_calls coroutine_traps leftovers tree format requirements links)
  add_test(NAME "tidy: ${rule}"
      COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/tidy/test_${rule}.py)
  set_tests_properties("tidy: ${rule}" PROPERTIES LABELS tidy TIMEOUT 60)
endforeach()
# Report the test as skipped, not passed, if clang-format 14 is missing.
set_tests_properties("tidy: format" PROPERTIES SKIP_REGULAR_EXPRESSION "OK \\(skipped=")
