#pragma once
// Extracts the operations, key locations and credentials from a Swagger 2.0, OpenAPI 3.0 or OpenAPI 3.1 document.

#include <array>
#include <set>
#include <string>
#include <vector>

#include "config/yaml/diagnostics.hpp"

namespace oncegate::cli::init {

inline constexpr std::array<std::string_view, 4> write_methods{"POST", "PUT", "PATCH", "DELETE"};

struct Key {
    std::vector<std::string> sources;  ///< Alternatives in the syntax of `key.from`. Empty if none is declared.
    bool required = false;

    /// Adds `source` unless it is already listed. `Idempotency-Key` precedes other headers; the rest are appended.
    void add(const std::string& source);
    friend bool operator==(const Key&, const Key&) = default;
};

/// An operation with one of `write_methods`. An operation with several base paths appears once for each.
struct Operation {
    std::string method;
    std::string base_path;  ///< Empty, or a path template without a trailing slash.
    std::string path;       ///< The path template as written in the document.
    Key key;
};

/// The names in `Key::sources`, `scope` and `credentials` contain only letters, digits and `-_.`. Paths are unchecked.
struct Api {
    std::vector<Operation> operations;
    std::set<std::string> scope;        ///< Scope components other than `caller`, such as `header:x-api-key`.
    std::set<std::string> credentials;  ///< Entries for `credentials.include`.
    std::size_t max_key_length = 0;     ///< The largest declared `maxLength` of a key, or 0.
    std::set<std::string> not_derived;  ///< Messages for the operator, in printable ASCII.
};

/// Reads the document `root`. The result is incomplete if errors were added.
Api read_api(const config::Node& root, config::Diagnostics& errors);

/// Shortens `text` and replaces all bytes outside printable ASCII, so that it is safe in a comment or on a terminal.
std::string printable(std::string_view text);

}  // namespace oncegate::cli::init
