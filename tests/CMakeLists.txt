# Component tests are written in C++ (parts.cmake). Tests of the whole program are written in Python.

# The distribution's interpreter is preferred because the tests import modules that apt installs.
find_program(Python3_EXECUTABLE python3 HINTS /usr/bin)
find_package(Python3 REQUIRED COMPONENTS Interpreter)

# tests/run.sh runs the tests of several builds together, so their names must differ.
set(build_prefix "")
if(ONCEGATE_SANITIZE MATCHES "thread")
  set(build_prefix "tsan ")
elseif(ONCEGATE_SANITIZE)
  set(build_prefix "asan ")
elseif(ONCEGATE_PGO)
  set(build_prefix "optimized ")
endif()

# Runs a script, and exits with status 77 if the script skipped a case.
set(run_python_test ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/report_skips.py)

# oncegate_python_test(NAME LABEL SCRIPT [ARGUMENT...] [PROGRAM target] [FULL])
#
# Registers a script that tests PROGRAM (default: oncegate). SCRIPT is relative to this folder. A FULL test, and any
# script in a sanitizer or optimized build, runs only under tests/run.sh --full.
function(oncegate_python_test name labels script)
  cmake_parse_arguments(arg "FULL" "PROGRAM" "" ${ARGN})
  if(NOT arg_PROGRAM)
    set(arg_PROGRAM oncegate)
  endif()
  if(arg_FULL OR build_prefix)
    list(APPEND labels full)
  endif()
  add_test(NAME "${build_prefix}${name}"
      COMMAND ${run_python_test} ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${arg_UNPARSED_ARGUMENTS})
  set_tests_properties("${build_prefix}${name}" PROPERTIES
      COST 100  # starts the scripts before the much shorter C++ tests
      SKIP_RETURN_CODE 77 TIMEOUT 600 LABELS "${labels}" ENVIRONMENT "ONCEGATE_BIN=$<TARGET_FILE:${arg_PROGRAM}>")
endfunction()

# The optimized build contains only the program that is packaged.
if(ONCEGATE_PGO)
  include(system/system_tests.cmake)
  oncegate_python_test("chaos: short run" "system;postgres" chaos/run.py --seconds 15 --seed 1)
  oncegate_python_test("deploy: package" deploy deploy/package_test.py)
  oncegate_python_test("deploy: archive" deploy deploy/archive_test.py)
  return()
endif()

if(NOT ONCEGATE_SANITIZE MATCHES "thread")
  include(chaos/chaos_tests.cmake)
  include(system/system_tests.cmake)
endif()
if(NOT build_prefix)
  include(differential/differential_tests.cmake)
  include(receipts/receipts_tests.cmake)
endif()
include(deploy/deploy_tests.cmake)
include(tidy/tidy_tests.cmake)
include(parts.cmake)
