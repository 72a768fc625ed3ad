# Lint checks, registered as one test each. They read only the sources, so the sanitizer builds do not repeat them.
if(ONCEGATE_SANITIZE)
  return()
endif()

foreach(rule layering lengths banned_calls coroutine_traps leftovers tree format requirements links)
  add_test(NAME "tidy: ${rule}"
      COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/tidy/test_${rule}.py)
  set_tests_properties("tidy: ${rule}" PROPERTIES LABELS tidy TIMEOUT 60)
endforeach()
# Report the test as skipped, not passed, if clang-format 14 is missing.
set_tests_properties("tidy: format" PROPERTIES SKIP_REGULAR_EXPRESSION "OK \\(skipped=")

# Checks that the headers in the layers without I/O are self-contained and can be included twice. Other headers take
# several seconds each, so they are compiled only through their source files.
file(GLOB_RECURSE headers CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}/src
    ${PROJECT_SOURCE_DIR}/src/base/*.hpp ${PROJECT_SOURCE_DIR}/src/http/*.hpp
    ${PROJECT_SOURCE_DIR}/src/core/*.hpp ${PROJECT_SOURCE_DIR}/src/config/*.hpp)
set(probes)
foreach(header ${headers})
  set(probe ${CMAKE_CURRENT_BINARY_DIR}/headers_alone/${header}.cpp)
  file(CONFIGURE OUTPUT ${probe} CONTENT "#include \"${header}\"\n#include \"${header}\"\n")
  list(APPEND probes ${probe})
endforeach()
add_library(headers_alone OBJECT EXCLUDE_FROM_ALL ${probes})  # built by tests/run.sh --full
set_target_properties(headers_alone PROPERTIES UNITY_BUILD OFF)
target_link_libraries(headers_alone PRIVATE oncegate_config)
