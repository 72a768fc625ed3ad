#include "cli/progress.hpp"

#include <unistd.h>

#include <iostream>

#include "cli/keys/output.hpp"

namespace oncegate::cli {

void ProgressLine::show(std::string_view text) {
    if (::isatty(STDERR_FILENO) == 0) return;
    clear();
    std::cerr << text;
    width_ = text.size();
}

void ProgressLine::clear() {
    if (width_ > 0) std::cerr << '\r' << std::string(width_, ' ') << '\r';
    width_ = 0;
}

std::string search_progress(const std::string& reached) {
    return reached.empty() ? "Searching" : "Searched back to " + display_time(reached) + " UTC";
}

}  // namespace oncegate::cli
