#pragma once
// Shows the progress of a long command on a terminal.

#include <cstddef>
#include <string>
#include <string_view>

namespace oncegate::cli {

/// A temporary line on standard error. It prints nothing unless that is a terminal, and its destructor clears it.
class ProgressLine {
 public:
    ProgressLine() = default;
    ProgressLine(const ProgressLine&) = delete;
    ProgressLine& operator=(const ProgressLine&) = delete;
    ~ProgressLine() { clear(); }

    /// Replaces the text of the line.
    void show(std::string_view text);
    void clear();

 private:
    std::size_t width_ = 0;
};

/// Describes a search that has read back to the RFC 3339 time `reached`, which is empty if it is not known.
std::string search_progress(const std::string& reached);

}  // namespace oncegate::cli
