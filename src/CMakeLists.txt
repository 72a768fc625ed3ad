# Each folder is one static library. The LINK arguments below define the allowed dependencies, and tests/tidy checks
# that the includes follow the same rules.

# base::fatal_error() prints the name of a source file, which must not depend on the place of the checkout.
target_compile_options(oncegate_options INTERFACE "-fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=")

# Asio is compiled once instead of in every file that includes it.
add_library(oncegate_boost STATIC boost_impl.cpp)
target_link_libraries(oncegate_boost PUBLIC oncegate_options Boost::headers Threads::Threads OpenSSL::SSL fmt::fmt)

# The precompiled header for all layers that use Asio.
add_library(oncegate_pch STATIC pch.cpp)
target_link_libraries(oncegate_pch PUBLIC oncegate_boost)
if(ONCEGATE_PGO)
  target_compile_options(oncegate_pch PRIVATE -Wno-missing-profile)  # The program does not link its object file.
endif()
target_precompile_headers(oncegate_pch PRIVATE
    <boost/asio/awaitable.hpp> <boost/asio/co_spawn.hpp> <boost/asio/io_context.hpp> <boost/asio/ip/tcp.hpp>
    <boost/asio/steady_timer.hpp> <boost/asio/use_awaitable.hpp> <boost/asio/as_tuple.hpp> <boost/asio/post.hpp>
    <boost/asio/this_coro.hpp> <boost/system/result.hpp> <fmt/format.h>
    <algorithm> <array> <chrono> <functional> <map> <memory> <optional> <string> <string_view> <unordered_map>
    <variant> <vector>)

function(oncegate_layer name)
  cmake_parse_arguments(arg "PCH" "" "LINK" ${ARGN})
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${name}/*.cpp)
  list(FILTER sources EXCLUDE REGEX "/cli/main\\.cpp$")
  add_library(oncegate_${name} STATIC ${sources})
  target_include_directories(oncegate_${name} PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
  target_link_libraries(oncegate_${name} PUBLIC oncegate_options ${arg_LINK})
  set_target_properties(oncegate_${name} PROPERTIES UNITY_BUILD_MODE GROUP)
  set_source_files_properties(${sources} PROPERTIES UNITY_GROUP ${name})
  if(arg_PCH)
    target_precompile_headers(oncegate_${name} REUSE_FROM oncegate_pch)
    target_link_libraries(oncegate_${name} PUBLIC oncegate_boost)
  endif()
endfunction()

oncegate_layer(base LINK Boost::headers Boost::json Boost::url OpenSSL::Crypto fmt::fmt)
oncegate_layer(http LINK oncegate_base)
target_link_libraries(oncegate_http PRIVATE PkgConfig::decompression)
oncegate_layer(core LINK oncegate_http)
# RE2 is private because its compile flags would invalidate the precompiled header in the other layers.
target_link_libraries(oncegate_core PRIVATE PkgConfig::re2)
# Each keyed body is converted to lower case, and GCC does not vectorize that loop at -O2.
target_compile_options(oncegate_core PRIVATE -ftree-vectorize)
oncegate_layer(config LINK oncegate_core yaml-cpp::yaml-cpp)
oncegate_layer(routing LINK oncegate_config)
oncegate_layer(async PCH LINK oncegate_base)
oncegate_layer(net PCH LINK oncegate_async)
oncegate_layer(codec PCH LINK oncegate_http oncegate_net)
target_link_libraries(oncegate_codec PRIVATE PkgConfig::nghttp2)
oncegate_layer(upstream PCH LINK oncegate_codec)
oncegate_layer(store PCH LINK oncegate_net oncegate_core PkgConfig::libpq PkgConfig::sqlite3)
oncegate_layer(telemetry PCH LINK oncegate_config oncegate_store oncegate_upstream spdlog::spdlog prometheus-cpp::core)
oncegate_layer(observe PCH LINK oncegate_telemetry)
oncegate_layer(proxy PCH LINK oncegate_observe oncegate_routing)
oncegate_layer(idempotency PCH LINK oncegate_proxy)
oncegate_layer(admin PCH LINK oncegate_idempotency)
oncegate_layer(server PCH LINK oncegate_admin)
oncegate_layer(cli PCH LINK oncegate_server CLI11::CLI11)
target_compile_definitions(oncegate_server PRIVATE ONCEGATE_VERSION="${PROJECT_VERSION}")

foreach(folder postgres sqlite)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS store/${folder}/*.cpp)
  set_source_files_properties(${sources} PROPERTIES UNITY_GROUP ${folder})
endforeach()

# The chaos tests replace functions of this file with the linker's --wrap option (tests/chaos/faults.cpp), which only
# affects calls from other translation units.
set_source_files_properties(idempotency/lease_renewer.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# The deliberate bugs of the tests replace functions that these files call.
set_source_files_properties(core/record/match.cpp core/record/places.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# The simulation replaces the functions of these files, which must therefore be separate objects.
set_source_files_properties(base/clock.cpp routing/identity_change.cpp telemetry/async_writer.cpp upstream/connector.cpp
    PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# A unity build compiles each of these layers once, so a precompiled header would only add time.
if(NOT CMAKE_UNITY_BUILD)
  # The layers cannot share one, because RE2 adds compile flags to core.
  foreach(layer core config routing)
    target_precompile_headers(oncegate_${layer} PRIVATE
        <boost/system/result.hpp> <algorithm> <array> <chrono> <functional> <map> <memory> <optional> <string>
        <string_view> <variant> <vector>)
  endforeach()
endif()

include(${CMAKE_CURRENT_SOURCE_DIR}/store/embed.cmake)
include(${CMAKE_CURRENT_SOURCE_DIR}/admin/console/embed.cmake)

add_executable(oncegate cli/main.cpp)
target_link_libraries(oncegate PRIVATE oncegate_cli)
# The archive contains the program as it was built, so its library path must not name the build folder.
set_target_properties(oncegate PROPERTIES BUILD_WITH_INSTALL_RPATH ON)
install(TARGETS oncegate RUNTIME DESTINATION bin COMPONENT program)
# A request makes about 80 allocations, and many are coroutine frames too large for glibc's per-thread caches. With
# glibc, allocation takes about 10% of the CPU time. Sanitizers require their own allocator.
if(ONCEGATE_JEMALLOC AND jemalloc_FOUND AND NOT ONCEGATE_SANITIZE)
  target_link_libraries(oncegate PRIVATE PkgConfig::jemalloc)
endif()
