# Without options, CTest runs the default tier (see README.md). The other tests name a CTest configuration, and run only
# if the caller selects it, as in `ctest -C ci`.

# The optimized build contains only the program that is packaged.
if(ONCEGATE_PGO)
  return()
endif()

include(chaos/faults.cmake)
include(parts.cmake)

# tests/run.sh excludes the label python and starts pytest itself, so that its report lists each test.
if(NOT ONCEGATE_SANITIZE AND NOT CMAKE_CROSSCOMPILING)
  # The tests import modules that apt installs, so the system's interpreter takes precedence over PATH.
  find_program(ONCEGATE_TEST_PYTHON NAMES $ENV{ONCEGATE_TEST_PYTHON} python3 HINTS /usr/bin REQUIRED)
  if(NOT CMAKE_BUILD_TYPE MATCHES "Rel")
    set(ignored --ignore=deploy/hardening_test.py)  # Only a release build is hardened.
  endif()
  add_test(NAME "python: the system tests of the default tier" WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}
      COMMAND ${ONCEGATE_TEST_PYTHON} -B -m pytest -n 5 --max-worker-restart=0 -m default
          -o cache_dir=${CMAKE_CURRENT_BINARY_DIR}/pytest-cache ${ignored})
  set_tests_properties("python: the system tests of the default tier" PROPERTIES
      ENVIRONMENT ONCEGATE_BIN=$<TARGET_FILE:oncegate> LABELS python PROCESSORS 5 TIMEOUT 3600)
endif()
