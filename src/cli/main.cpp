// The entry point of the oncegate executable.

#include "cli/commands.hpp"

int main(int argc, char** argv) { return oncegate::cli::run(argc, argv); }
