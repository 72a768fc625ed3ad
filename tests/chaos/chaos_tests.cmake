# The chaos checker: a short run of it, its rules on histories written by hand, and faults put into the program that it must find.
set(ONCEGATE_FAULT "" CACHE STRING "Breaks one promise of the program on purpose, see tests/chaos/faults.cpp; never for a program that is used")

# Links `target` with faults.cpp in the place of what it replaces; the file itself says what that is.
function(oncegate_with_faults target)
  set(faults ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/faults.cpp)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${faults})
  file(STRINGS ${faults} lines REGEX "__wrap__Z")
  foreach(line ${lines})
    string(REGEX MATCH "__wrap_(_Z[A-Za-z0-9_]+)" wrapped "${line}")
    target_link_options(${target} PRIVATE "LINKER:--wrap=${CMAKE_MATCH_1}")
  endforeach()
  target_sources(${target} PRIVATE ${faults})
endfunction()

if(ONCEGATE_FAULT)
  oncegate_with_faults(oncegate)
  target_compile_definitions(oncegate PRIVATE "ONCEGATE_FAULT=\"${ONCEGATE_FAULT}\"")
endif()

oncegate_python_test("chaos: a short run" system chaos/run.py --seconds 15 --seed 1)
if(ONCEGATE_SANITIZE)
  return()
endif()

add_executable(oncegate_faulty ${PROJECT_SOURCE_DIR}/src/cli/main.cpp)
target_link_libraries(oncegate_faulty PRIVATE oncegate_cli)
oncegate_with_faults(oncegate_faulty)
oncegate_python_test("chaos: the upstream is asked" system chaos/run.py --seconds 10 --seed 1 --mode ask)
oncegate_python_test("chaos: rules" system chaos/rules_test.py)
oncegate_python_test("chaos: faults are found" system chaos/faults_test.py PROGRAM oncegate_faulty)
foreach(store postgres sqlite failover)
  oncegate_python_test("chaos: long run on ${store}" system chaos/run.py --seconds 180 --seed 2 --store ${store} FULL)
endforeach()
