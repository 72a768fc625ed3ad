#pragma once
// How one node becomes one value. A reader is a function of (node, errors): the value, or nothing after reporting why
// not.

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "config/units.hpp"
#include "config/yaml/diagnostics.hpp"
#include "config/yaml/node.hpp"

namespace oncegate::config {

/// The scalar's text; numbers and `yes` are text too. Empty only when it was written as "".
std::optional<std::string> text(const Node& node, Diagnostics& errors);

/// Text of at least one character and without control characters.
std::optional<std::string> name(const Node& node, Diagnostics& errors);

/// Returns the contents of a file, or the system's error message.
Result<std::string, Error> read_file(const std::string& path);

/// Reads the path of a file that can be opened.
std::optional<std::string> readable_file(const Node& node, Diagnostics& errors);

/// Reads a path and returns the file's contents without trailing newlines. An empty file is an error.
std::optional<std::string> read_secret(const Node& node, Diagnostics& errors);

/// Converts a scalar with `parse`, and reports its error at the node.
template <class T>
std::optional<T> parse_scalar(const Node& node, Diagnostics& errors, Result<T, Error> (*parse)(std::string_view)) {
    const auto written = text(node, errors);
    if (!written) return std::nullopt;
    auto value = parse(*written);
    if (!value) return errors.reject(node, "{}", value.error().message);
    return std::move(*value);
}

/// `true` or `false`, unquoted.
std::optional<bool> flag(const Node& node, Diagnostics& errors);

/// A number from 0 to 1, such as `0.25`.
std::optional<double> fraction(const Node& node, Diagnostics& errors);

/// A list's items, blank ones reported and left out. Reports a node that is no list.
/// If `if_empty` is given, an empty list is reported with that message.
std::vector<const Node*> items_of(const Node& node, Diagnostics& errors, std::string_view if_empty = {});

/// Like items_of(), but treats any other node as a list of one item.
std::vector<const Node*> one_or_more(const Node& node, Diagnostics& errors, std::string_view if_empty);

/// Reads statuses (`404`), ranges (`500-504`) and classes (`5xx`).
core::StatusSet status_set(const std::vector<const Node*>& items, Diagnostics& errors);

/// A field name: a token of RFC 9110 §5.6.2.
std::optional<std::string> field_name(const Node& node, Diagnostics& errors);
std::optional<std::vector<std::string>> field_names(const Node& node, Diagnostics& errors);

/// `application/json`, with parameters or without.
std::optional<std::string> media_type(const Node& node, Diagnostics& errors);

/// http:// or https:// with a host, nothing a URL may not hold.
std::optional<std::string> http_url(const Node& node, Diagnostics& errors);

/// "/" and what follows; "" for the whole document (RFC 6901).
std::optional<std::string> json_pointer(const Node& node, Diagnostics& errors);

struct Integer {
    std::uint64_t min;
    std::uint64_t max;
    std::optional<std::uint64_t> operator()(const Node& node, Diagnostics& errors) const;
};

struct Duration {
    milliseconds min;
    milliseconds max;
    std::optional<milliseconds> operator()(const Node& node, Diagnostics& errors) const;
    static std::string format(milliseconds duration) { return duration_text(duration); }
};

struct Size {
    std::uint64_t min;
    std::uint64_t max;
    std::optional<std::uint64_t> operator()(const Node& node, Diagnostics& errors) const;
    static std::string format(std::uint64_t bytes) { return size_text(bytes); }
};

/// One of a few words.
template <class Value>
struct Choice {
    std::vector<std::pair<std::string, Value>> values;

    std::optional<Value> operator()(const Node& node, Diagnostics& errors) const {
        const auto written = text(node, errors);
        if (!written) return std::nullopt;
        std::vector<std::string> words;
        for (const auto& [word, value] : values) {
            if (word == *written) return value;
            words.push_back(word);
        }
        return errors.reject(node, "'{}' is not known{}", *written, name_hint(*written, words));
    }

    std::string format(Value value) const {
        return std::ranges::find(values, value, &std::pair<std::string, Value>::second)->first;
    }
};

}  // namespace oncegate::config
