# The C++ tests. pytest runs the tests of the whole program; see README.md.

# The optimized build contains only the program that is packaged.
if(ONCEGATE_PGO)
  return()
endif()

include(chaos/faults.cmake)
include(parts.cmake)
