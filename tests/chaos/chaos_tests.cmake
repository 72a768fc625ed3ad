# Registers the chaos runs, the unit tests of the rules, and the test that the rules detect deliberate bugs.
set(ONCEGATE_FAULT "" CACHE STRING "Deliberate bug to enable (see tests/chaos/faults.cpp). For testing only.")

# Links faults.cpp into `target` and adds a --wrap option for each function that the file wraps.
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

oncegate_python_test("chaos: short run" "system;postgres" chaos/run.py --seconds 15 --seed 1)
if(ONCEGATE_SANITIZE)
  return()
endif()

add_executable(oncegate_faulty ${PROJECT_SOURCE_DIR}/src/cli/main.cpp)
target_link_libraries(oncegate_faulty PRIVATE oncegate_cli)
oncegate_with_faults(oncegate_faulty)
oncegate_python_test("chaos: outcome probes" "system;postgres" chaos/run.py --seconds 10 --seed 1 --mode ask)
oncegate_python_test("chaos: upstream restarts" system chaos/run.py --seconds 4 --seed 1 --mode deploy)
oncegate_python_test("chaos: short run, http2-http2" "system;postgres" chaos/run.py --seconds 5 --seed 1
    --protocols http2-http2)
oncegate_python_test("chaos: upstream restarts, http2-http2" system chaos/run.py --seconds 4 --seed 1 --mode deploy
    --protocols http2-http2 FULL)
foreach(pair http1-http2 http2-http1 http2-http2)
  oncegate_python_test("chaos: long run, ${pair}" system chaos/run.py --seconds 90 --seed 2 --protocols ${pair} FULL)
endforeach()
oncegate_python_test("chaos: operator actions" system chaos/run.py --seconds 60 --seed 2 --mode campaign --clients 32 FULL)
oncegate_python_test("chaos: shared database" system chaos/run.py --seconds 45 --seed 2 --mode shared FULL)
oncegate_python_test("chaos: rules" system chaos/rules_test.py)
oncegate_python_test("chaos: deliberate bugs are detected" system chaos/faults_test.py PROGRAM oncegate_faulty FULL)
foreach(store postgres sqlite failover)
  oncegate_python_test("chaos: long run on ${store}" system chaos/run.py --seconds 180 --seed 2 --store ${store} FULL)
endforeach()
