# The C++ test programs. Each has the tests in one folder of tests, and links only the layers that they need. store_tests
# needs PostgreSQL. Each test file has its own namespace, because a unity build compiles several files together.
find_package(Catch2 QUIET)
if(NOT Catch2_FOUND)
  message(FATAL_ERROR "The tests need Catch2. Run tests/run.sh --install-only, or pass -DBUILD_TESTING=OFF.")
endif()
include(Catch)

# Test code is not optimized, because that would multiply the build time. The code under test keeps its own flags.
add_library(test_options INTERFACE)
target_compile_options(test_options INTERFACE -O0)
target_compile_definitions(test_options INTERFACE
    ONCEGATE_CATCH_VERSION=${Catch2_VERSION_MAJOR}
    "ONCEGATE_TEST_DATA=\"${CMAKE_CURRENT_SOURCE_DIR}/data\"" "ONCEGATE_SOURCE_DIR=\"${PROJECT_SOURCE_DIR}\"")
target_include_directories(test_options INTERFACE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(test_options INTERFACE Catch2::Catch2 oncegate_boost)

add_library(test_pch STATIC support/pch.cpp)
target_link_libraries(test_pch PRIVATE test_options)
get_target_property(shared_headers oncegate_pch PRECOMPILE_HEADERS)
target_precompile_headers(test_pch PRIVATE ${shared_headers} support/catch.hpp)

# Adds the sources in `folder` to `target` and links it with the remaining arguments.
function(oncegate_test_sources target folder)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${folder}/*.cpp)
  target_sources(${target} PRIVATE ${sources})
  target_link_libraries(${target} PUBLIC ${ARGN} test_options)
  target_precompile_headers(${target} REUSE_FROM test_pch)
endfunction()

foreach(layer net store proxy)
  add_library(${layer}_support STATIC)
  oncegate_test_sources(${layer}_support support/${layer} oncegate_${layer})
endforeach()
target_link_libraries(proxy_support PUBLIC net_support store_support oncegate_server)
target_link_libraries(net_support PUBLIC oncegate_upstream)

# The linker would omit this file from a static library, because nothing calls it.
add_library(test_environment OBJECT support/environment.cpp)
target_link_libraries(test_environment PRIVATE oncegate_options)

function(oncegate_test folder)
  set(name ${folder}_tests)
  add_executable(${name} $<TARGET_OBJECTS:test_environment>)
  oncegate_test_sources(${name} ${folder} ${ARGN} Catch2::Catch2WithMain)
  # Catch2 2 reports success if a test name matches nothing. Catch2 3 reports a failure.
  if(Catch2_VERSION_MAJOR EQUAL 2)
    set(arguments EXTRA_ARGS --warn NoTests)
  endif()
  catch_discover_tests(${name} TEST_PREFIX "${name}: " ${arguments}
      PROPERTIES SKIP_REGULAR_EXPRESSION SKIPPED: TIMEOUT 300 LABELS ${folder})
endfunction()

if(NOT ONCEGATE_SANITIZE MATCHES "thread")
  oncegate_test(base oncegate_base)
  oncegate_test(http oncegate_http)
  oncegate_test(core oncegate_core)
  oncegate_test(config oncegate_routing)
  oncegate_test(routing oncegate_routing)
  oncegate_test(observe oncegate_observe)
  oncegate_test(codec net_support)
  oncegate_test(admin oncegate_admin store_support)
  oncegate_test(cli oncegate_cli)
  include(simulation/simulation.cmake)
endif()
oncegate_test(async oncegate_async)
oncegate_test(net net_support)
oncegate_test(upstream net_support)
oncegate_test(store store_support)
# The label postgres selects the tests that can use the database in ONCEGATE_TEST_STORE_URL. catch_discover_tests cannot
# set two labels, so CTest adds this one after it has read the list of tests.
file(CONFIGURE OUTPUT store_labels.cmake @ONLY CONTENT [[
if(store_tests_TESTS)
  set_tests_properties(${store_tests_TESTS} PROPERTIES LABELS "store;postgres")
endif()
]])
set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${CMAKE_CURRENT_BINARY_DIR}/store_labels.cmake)
add_test(NAME "store_tests: the SQL is unchanged since it was verified on Citus" CONFIGURATIONS citus-verified
    COMMAND store_tests citus-verified)
set_tests_properties("store_tests: the SQL is unchanged since it was verified on Citus" PROPERTIES LABELS citus-verified)
oncegate_test(telemetry proxy_support)
oncegate_test(proxy proxy_support)
oncegate_test(idempotency proxy_support)
oncegate_test(server oncegate_server)
