// The entry point of the oncegate executable.

#include "cli/command_line.hpp"

int main(int argc, char** argv) { return oncegate::cli::run(argc, argv); }
