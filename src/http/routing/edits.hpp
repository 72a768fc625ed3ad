#pragma once
// The changes that a route's `headers` and `rewrite` settings make to the messages that it forwards.

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

struct HeaderEdits {
    std::vector<std::pair<std::string, std::string>> set;  ///< Headers to add or overwrite.
    std::vector<std::string> remove;

    bool empty() const { return set.empty() && remove.empty(); }
    friend bool operator==(const HeaderEdits&, const HeaderEdits&) = default;
};

/// Removes the headers in `edits.remove` from `fields`, then adds or overwrites the headers in `edits.set` in order.
void apply(const HeaderEdits& edits, Fields& fields);

/// A route's `rewrite` setting. Both members are normalized paths without a trailing slash, so the root is empty.
struct PrefixRewrite {
    std::string prefix;
    std::string to;

    bool changes_paths() const { return prefix != to; }
    /// Returns the origin-form `target` with `prefix` replaced by `to`, or nullopt if its path does not start with the
    /// segments of `prefix`. The rest of the path and the query keep their encoding.
    std::optional<std::string> apply(std::string_view target) const;
    /// Returns the rule that maps the upstream's paths back to the client's paths.
    PrefixRewrite inverse() const { return {to, prefix}; }
    /// Returns false if the upstream could resolve the rewritten `path` to a location outside `to`. That is the case if
    /// any framework finds a dot segment in it, as in `/a/..%2Fb` or `/a/..;/b`, or if a segment starts with a
    /// backslash.
    static bool is_safe_path(std::string_view path);

    friend bool operator==(const PrefixRewrite&, const PrefixRewrite&) = default;
};

}  // namespace oncegate::http
