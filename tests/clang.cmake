# Compiles with Clang and the C++ library of the g++ on PATH. Clang by itself would choose the system's older library.
execute_process(COMMAND g++ -print-libgcc-file-name OUTPUT_VARIABLE libgcc OUTPUT_STRIP_TRAILING_WHITESPACE
    COMMAND_ERROR_IS_FATAL ANY)
cmake_path(GET libgcc PARENT_PATH gcc_folder)
set(CMAKE_CXX_COMPILER clang++-22 "--gcc-install-dir=${gcc_folder}")
# Clang would also use the linker of a downloaded GCC, which does not find the dependencies of the system's libraries.
add_link_options(-B/usr/lib/llvm-22/bin -B/usr/bin)
