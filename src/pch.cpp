// Intentionally empty. CMake needs a source file to build the shared precompiled header.
