# Builds and registers the simulation (see README.md).
oncegate_test(simulation oncegate_server)

# Adds a --wrap option for each function that the sources replace.
foreach(file edges.cpp faults.cpp scheduler.cpp)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/${file})
  file(READ ${CMAKE_CURRENT_LIST_DIR}/${file} source)
  string(REGEX MATCHALL "(\"__wrap_|WRAP\\([ \n]*\")[A-Za-z0-9_]+" symbols "${source}")
  list(TRANSFORM symbols REPLACE "^[^\"]*\"(__wrap_)?" "LINKER:--wrap=")
  target_link_options(simulation_tests PRIVATE ${symbols})
endforeach()

# The number of fixed seeds keeps the default tests below 90 seconds in each build.
set(seeds 40)
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT ONCEGATE_SANITIZE AND NOT CMAKE_CROSSCOMPILING)
  set(seeds 500)
  add_test(NAME "simulation: deliberate bugs are found" COMMAND simulation_tests faults)
  add_test(NAME "simulation: fresh seeds for ten minutes" COMMAND simulation_tests campaign)
  set_tests_properties("simulation: deliberate bugs are found" "simulation: fresh seeds for ten minutes"
      PROPERTIES LABELS "simulation;full" COST 600 TIMEOUT 900)
endif()
target_compile_definitions(simulation_tests PRIVATE ONCEGATE_SIMULATION_SEEDS=${seeds})
