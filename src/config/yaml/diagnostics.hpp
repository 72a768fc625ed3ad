#pragma once
// Collects configuration errors with their source locations, so that a single run can report all of them.

#include <fmt/format.h>

#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "config/yaml/node.hpp"

namespace oncegate::config {

/// A configuration error with a single-line message. `line` and `column` are 0 if the file could not be read.
struct ConfigError {
    std::string file;
    std::size_t line = 0;
    std::size_t column = 0;
    std::string message;

    /// Formats the error as `FILE:LINE:COL: message`.
    std::string text() const;
};

class Diagnostics {
 public:
    /// Adds an error. Control characters are escaped so that the message is always a single line.
    void add(SourceLocation location, std::string_view message);
    /// Adds an error prefixed with the node's path, as in "server.threads: has no value".
    void add(const Node& node, std::string_view message);
    /// Adds an error whose message is built with fmt::format(). `where` is a Node or a SourceLocation.
    template <class Where, class First, class... Rest>
    void add(const Where& where, fmt::format_string<const First&, const Rest&...> format, const First& first,
             const Rest&... rest) {
        add(where, fmt::format(format, first, rest...));
    }
    /// Adds an error and returns nullopt, so that a parsing function can fail with `return errors.reject(...)`.
    template <class... Args>
    std::nullopt_t reject(const Node& node, fmt::format_string<const Args&...> format, const Args&... args) {
        add(node, fmt::format(format, args...));
        return std::nullopt;
    }

    /// Suppresses further errors at this location, which would only be consequences of an error already reported.
    void mute(SourceLocation location) { muted_.insert(location); }

    /// Returns the number of errors added, including duplicates and errors suppressed by mute(). Callers compare the
    /// count before and after a step to detect whether the step failed.
    std::size_t count() const { return count_; }

    /// Returns the errors sorted by source location, without duplicates.
    std::vector<ConfigError> sorted(const std::string& file) const;

 private:
    std::set<std::pair<SourceLocation, std::string>> messages_;
    std::set<SourceLocation> muted_;
    std::size_t count_ = 0;
};

/// Returns the Levenshtein distance, except that transposing adjacent characters (a common typo) counts as one edit.
std::size_t edit_distance(std::string_view a, std::string_view b);

/// Returns a suffix for an error about an unknown name: "; did you mean 'x'?" if `input` resembles a known name,
/// "; expected one of a, b, c" if there are few known names, and otherwise an empty string.
std::string name_hint(std::string_view input, const std::vector<std::string>& known);

}  // namespace oncegate::config
