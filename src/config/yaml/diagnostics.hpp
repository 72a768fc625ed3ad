#pragma once
// Every error of one configuration, each with its place. Collected, not thrown: a user sees all of them at once.

#include <fmt/format.h>

#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "config/yaml/node.hpp"

namespace oncegate::config {

/// `message` is one sentence with a hint where there is one. Line and column are 0 when it is about the file as a
/// whole: it cannot be read.
struct ConfigError {
    std::string file;
    std::size_t line = 0;
    std::size_t column = 0;
    std::string message;

    /// FILE:LINE:COL: message
    std::string text() const;
};

class Diagnostics {
 public:
    /// Control characters of the message are written as escapes: it is one line, whatever it quotes.
    void add(SourceLocation location, std::string_view message);
    /// The message after the node's path: "server.threads: must be a whole number".
    void add(const Node& node, std::string_view message);
    /// Formats the message with fmt. `where` is a Node or a SourceLocation.
    template <class Where, class First, class... Rest>
    void add(const Where& where, fmt::format_string<const First&, const Rest&...> format, const First& first,
             const Rest&... rest) {
        add(where, fmt::format(format, first, rest...));
    }
    /// Adds an error and returns nullopt, which is the result of a reader that failed.
    template <class... Args>
    std::nullopt_t reject(const Node& node, fmt::format_string<const Args&...> format, const Args&... args) {
        add(node, fmt::format(format, args...));
        return std::nullopt;
    }

    /// Drops what will be added at this place: it would only repeat in other words what is reported there already.
    void mute(SourceLocation location) { muted_.insert(location); }

    /// Grows with every report, dropped ones included: compare it to learn whether something was wrong.
    std::size_t count() const { return count_; }

    /// Notes a key that may be written at this place, whether it was or not.
    void register_key(const Node& section, std::string_view key);
    const std::set<std::string>& known_keys() const { return known_keys_; }

    /// In the file's order; what was found twice appears once.
    std::vector<ConfigError> sorted(const std::string& file) const;

 private:
    std::set<std::pair<SourceLocation, std::string>> messages_;
    std::set<SourceLocation> muted_;
    std::size_t count_ = 0;
    std::set<std::string> known_keys_;
};

/// Levenshtein's distance where swapping two neighbours counts once: the commonest slip of the fingers.
std::size_t edit_distance(std::string_view a, std::string_view b);

/// "; did you mean 'request_body'?" when one of `known` is near, else "; expected one of a, b, c" when they are few.
std::string name_hint(std::string_view written, const std::vector<std::string>& known);

}  // namespace oncegate::config
