cmake_minimum_required(VERSION 4.4)

# CMake's default of -O3 takes longer to compile. The benchmarks are run with -O2.
set(CMAKE_CXX_FLAGS_RELEASE "-O2 -DNDEBUG" CACHE STRING "Compiler flags for release builds")
set(CMAKE_BUILD_TYPE Release CACHE STRING "Release, Debug, RelWithDebInfo or None")
project(oncegate VERSION 1.7.0 LANGUAGES CXX)
if(NOT CMAKE_SYSTEM_NAME STREQUAL "Linux")
  message(FATAL_ERROR "Oncegate requires Linux. On ${CMAKE_SYSTEM_NAME}, run it in a container, as README.md shows.")
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16)
  message(FATAL_ERROR "Oncegate requires GCC 16 or later, but ${CMAKE_CXX_COMPILER} is ${CMAKE_CXX_COMPILER_VERSION}. "
      "Name another compiler in CXX, and run CMake again with --fresh.")
endif()

option(CMAKE_UNITY_BUILD "Compile each folder as one translation unit" ON)
option(BUILD_TESTING "Build the test programs and register the tests with CTest" ON)
option(ONCEGATE_JEMALLOC "Link jemalloc if it is installed" ON)
option(ONCEGATE_FUZZ "Build only the fuzz targets; requires Clang (see the fuzz preset)" OFF)
option(ONCEGATE_WERROR "Treat warnings as errors; on by default if the environment has CI=true" $ENV{CI})
set(ONCEGATE_SANITIZE "" CACHE STRING "Sanitizers: 'address,undefined' or 'thread'")
set(ONCEGATE_PGO "" CACHE STRING "The phase of deploy/package/optimize.sh: 'generate' or 'use'")

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

# The search runs only once: installing ccache later would change every compile command and force a rebuild.
if(NOT DEFINED CACHE{CCACHE})
  find_program(CCACHE ccache)
endif()
if(CCACHE AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
  # ccache cannot cache builds that use precompiled headers without these sloppiness settings.
  set(CMAKE_CXX_COMPILER_LAUNCHER
      "${CMAKE_COMMAND}" -E env "CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime" "${CCACHE}")
endif()

find_package(Threads REQUIRED)
find_package(Boost 1.81 REQUIRED CONFIG COMPONENTS headers url json)
find_package(OpenSSL 3 REQUIRED)
find_package(yaml-cpp REQUIRED)
if(NOT TARGET yaml-cpp::yaml-cpp)  # before yaml-cpp 0.8
  add_library(yaml-cpp::yaml-cpp ALIAS yaml-cpp)
endif()
find_package(fmt REQUIRED)
find_package(spdlog REQUIRED)
find_package(prometheus-cpp REQUIRED CONFIG)
find_package(CLI11 REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(libpq REQUIRED IMPORTED_TARGET libpq)
pkg_check_modules(sqlite3 REQUIRED IMPORTED_TARGET sqlite3)
pkg_check_modules(nghttp2 REQUIRED IMPORTED_TARGET libnghttp2>=1.50)
pkg_check_modules(re2 REQUIRED IMPORTED_TARGET re2)
pkg_check_modules(decompression REQUIRED IMPORTED_TARGET zlib)
pkg_check_modules(jemalloc IMPORTED_TARGET jemalloc)

# On Debian 13, RE2 requires the compiler's libatomic. CMake can find another copy in its own installation, and would
# then add that folder to the library path, where its OpenSSL and zlib would replace the system's.
get_target_property(re2_libraries PkgConfig::re2 INTERFACE_LINK_LIBRARIES)
list(TRANSFORM re2_libraries REPLACE "^.*/libatomic\\.(so|a)$" atomic)
set_target_properties(PkgConfig::re2 PROPERTIES INTERFACE_LINK_LIBRARIES "${re2_libraries}")

# Options for all targets: warnings, sanitizers, and the Boost settings that must match across translation units.
add_library(oncegate_options INTERFACE)
target_compile_options(oncegate_options INTERFACE
    -Wall -Wextra -Wpedantic -Wconversion -Wswitch-enum -Wnon-virtual-dtor -Woverloaded-virtual
    $<$<BOOL:${ONCEGATE_WERROR}>:-Werror>
    # GCC reports false positives on Asio's awaitables and on headers inlined at -O2.
    $<$<CXX_COMPILER_ID:GNU>:-Wno-mismatched-new-delete;-Wno-null-dereference;-Wno-maybe-uninitialized>
    # Unlike GCC, Clang includes sign conversions in -Wconversion for C++.
    $<$<CXX_COMPILER_ID:Clang>:-Wno-sign-conversion>
    # Clang reports Beast's std::aligned_storage, Catch2's __COUNTER__, and an override that older Beast versions lack.
    $<$<CXX_COMPILER_ID:Clang>:-Wno-deprecated-declarations;-Wno-c2y-extensions;-Wno-unnecessary-virtual-specifier>
    # The libraries add -pthread, and a precompiled header is only usable if it was built with the same flag.
    -pthread
    # Avoids one jump in each call to a shared library.
    -fno-plt
    # ccache requires this option to work with GCC's precompiled headers.
    $<$<CXX_COMPILER_ID:GNU>:-fpch-preprocess>)
if(CMAKE_UNITY_BUILD)
  # In a unity build, file-local names are visible in unrelated files, and GCC treats each source file as a header.
  target_compile_options(oncegate_options INTERFACE $<$<CXX_COMPILER_ID:GNU>:-Wshadow=local;-Wno-subobject-linkage>)
else()
  target_compile_options(oncegate_options INTERFACE -Wshadow)
endif()
target_compile_definitions(oncegate_options INTERFACE
    BOOST_ASIO_NO_DEPRECATED BOOST_ASIO_SEPARATE_COMPILATION BOOST_ASIO_DISABLE_BOOST_COROUTINE
    # Asio's cache of coroutine frames rarely has one of the right size, and it hides use after free from ASan.
    BOOST_ASIO_DISABLE_AWAITABLE_FRAME_RECYCLING
    # Handlers come from operator new instead of aligned_alloc, which is much slower in glibc.
    BOOST_ASIO_DISABLE_STD_ALIGNED_ALLOC BOOST_ASIO_DISABLE_BOOST_ALIGN
    # conda-forge's GCC is configured for an old glibc. Without this macro, its condition variables wait by the wall
    # clock, and the access log stops when that clock is set back.
    _GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1
    # Clang 22 rejects a format string in the headers of fmt 10.1. The build with GCC still checks each format string.
    $<$<CXX_COMPILER_ID:Clang>:FMT_CONSTEVAL=>)
if(ONCEGATE_SANITIZE)
  target_compile_options(oncegate_options INTERFACE -fsanitize=${ONCEGATE_SANITIZE}
      -fno-sanitize-recover=all -fno-omit-frame-pointer)
  target_link_options(oncegate_options INTERFACE -fsanitize=${ONCEGATE_SANITIZE})
  target_compile_definitions(oncegate_options INTERFACE BOOST_ASIO_DISABLE_SMALL_BLOCK_RECYCLING)
  if(ONCEGATE_SANITIZE MATCHES "thread")
    target_compile_options(oncegate_options INTERFACE $<$<CXX_COMPILER_ID:GNU>:-Wno-tsan>)
  endif()
endif()
# Fortification needs an optimized build, and several options would hide errors from the sanitizers.
if(CMAKE_BUILD_TYPE MATCHES "Rel" AND NOT ONCEGATE_SANITIZE)
  include(src/hardening.cmake)
endif()
if(ONCEGATE_PGO AND NOT CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  message(FATAL_ERROR "Profile-guided optimization requires GCC")
elseif(ONCEGATE_PGO STREQUAL "generate")
  target_compile_options(oncegate_options INTERFACE -fprofile-generate -fprofile-update=prefer-atomic)
  target_link_options(oncegate_options INTERFACE -fprofile-generate)
elseif(ONCEGATE_PGO STREQUAL "use")
  # Without partial training, GCC would optimize for size every function that the training run does not call.
  set(profile_options -fprofile-use -fprofile-partial-training -fprofile-correction)
  target_compile_options(oncegate_options INTERFACE ${profile_options})
  target_link_options(oncegate_options INTERFACE ${profile_options})
endif()

include(src/runtime.cmake)

if(ONCEGATE_FUZZ)
  enable_testing()
  add_subdirectory(src EXCLUDE_FROM_ALL)
  add_subdirectory(tests/fuzz)
  return()
endif()

add_subdirectory(src)
include(deploy/package/package.cmake OPTIONAL)  # not copied into the container build
if(BUILD_TESTING)
  enable_testing()
  add_subdirectory(tests)
endif()
