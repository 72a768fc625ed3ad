# Builds oncegate_faulty, the program with the deliberate bugs that faults_test.py must detect.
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
  if(ONCEGATE_SANITIZE)
    target_link_options(${target} PRIVATE -fuse-ld=bfd)  # See simulation/simulation.cmake.
  endif()
  target_sources(${target} PRIVATE ${faults})
endfunction()

if(ONCEGATE_FAULT)
  oncegate_with_faults(oncegate)
  target_compile_definitions(oncegate PRIVATE "ONCEGATE_FAULT=\"${ONCEGATE_FAULT}\"")
endif()

if(ONCEGATE_SANITIZE)
  return()
endif()

add_executable(oncegate_faulty ${PROJECT_SOURCE_DIR}/src/cli/main.cpp)
target_link_libraries(oncegate_faulty PRIVATE oncegate_cli)
oncegate_with_faults(oncegate_faulty)
