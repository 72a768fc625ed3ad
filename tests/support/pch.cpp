// This empty source file is used to build the shared precompiled header.
