# If the compiler is not the system's own, its C++ runtime is newer than the system's. The programs then load a copy, in
# the build folder and after installation. Static linking is no alternative, because yaml-cpp and other shared libraries
# would load a second runtime into the process.

# One level higher, CPack would take the libraries for public ones and run ldconfig.
set(runtime_folder lib/oncegate/gcc)

function(copy_runtime_library link_name run_name)
  execute_process(COMMAND ${CMAKE_CXX_COMPILER} ${compiler_arguments} -print-file-name=${link_name}
      OUTPUT_VARIABLE path OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
  file(REAL_PATH "${path}" path)
  if(path MATCHES "^(/usr)?/lib(64)?/([^/]+/)?[^/]+$")
    return()
  endif()
  set(copy "${PROJECT_BINARY_DIR}/${runtime_folder}/${run_name}")
  if("${path}" IS_NEWER_THAN "${copy}")
    file(MAKE_DIRECTORY "${PROJECT_BINARY_DIR}/${runtime_folder}")
    execute_process(COMMAND ${CMAKE_STRIP} --strip-unneeded -o "${copy}" "${path}" COMMAND_ERROR_IS_FATAL ANY)
  endif()
  install(FILES "${copy}" DESTINATION ${runtime_folder} COMPONENT program)
endfunction()

separate_arguments(compiler_arguments UNIX_COMMAND "${CMAKE_CXX_COMPILER_ARG1}")
copy_runtime_library(libstdc++.so libstdc++.so.6)
copy_runtime_library(libgcc_s.so.1 libgcc_s.so.1)

set(CMAKE_BUILD_RPATH "${PROJECT_BINARY_DIR}/${runtime_folder}")
set(CMAKE_INSTALL_RPATH "$ORIGIN/../${runtime_folder}")
set(CMAKE_INSTALL_RPATH_USE_LINK_PATH ON)
# The loader must search the archive's own folder first, which it does only with DT_RUNPATH.
target_link_options(oncegate_options INTERFACE LINKER:--enable-new-dtags)
