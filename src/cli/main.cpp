// The program: one command a run. What each does lies in its own file.

#include "cli/command_line.hpp"

int main(int argc, char** argv) { return oncegate::cli::run(argc, argv); }
