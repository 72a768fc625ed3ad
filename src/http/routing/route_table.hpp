#pragma once
// Selects the first route that matches a request. Matching uses the normalized path, but the original target is
// forwarded. A request is rejected if decoding a separator such as %2F would select a different route.

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"
#include "http/message.hpp"
#include "http/routing/variants.hpp"

namespace oncegate::http {

/// A route's path pattern. `/v1/payments` matches exactly, `/v1/**` matches `/v1` and every path below it, and a
/// placeholder as in `/v1/orders/{id}/refunds` matches one segment. The default pattern is `/**`.
class PathPattern {
 public:
    /// Parses a pattern. The error states the rule that `text` violates.
    static Result<PathPattern, Error> parse(std::string_view text);

    bool matches(std::string_view normalized_path) const;
    /// Returns `path` in this pattern's spelling if a framework could route it like the pattern, and otherwise nullopt.
    /// Ignores case, a trailing slash and a suffix that starts with a dot in the last segment. The result keeps the
    /// segments that placeholders and `/**` match. `path` is not normalized; see path_readings().
    std::optional<std::string> respell(std::string_view path) const;
    /// Returns the spelling that the variants of a matching path share. Placeholders keep their case, because they hold
    /// identifiers. Record IDs depend on the result.
    std::string canonical(std::string_view normalized_path) const;
    /// Returns the most general paths that match both patterns, one of each length up to eight extra segments. "{ID}"
    /// stands for a segment that neither pattern specifies.
    std::vector<std::string> common_examples(const PathPattern& other) const;
    const std::string& text() const { return text_; }
    /// Returns the segments before a trailing `/**`. "{}" is a placeholder.
    const std::vector<std::string>& segments() const { return segments_; }

 private:
    std::string text_ = "/**";
    std::vector<std::string> segments_;  ///< The pattern's segments. "{}" is a placeholder for any non-empty segment.
    PathSegments stems_;                 ///< The non-empty `segments_`, without parameters and a format suffix.
    bool subtree_ = true;
};

/// The match conditions of a route. An empty condition matches every request.
struct RouteMatch {
    /// The host name to match, in lower case and without a port. A leading "*." matches subdomains at any depth.
    std::string host;
    std::vector<std::string> methods;
    std::optional<PathPattern> path;
    Fields headers;           ///< The request must have each of these headers exactly once, with the same value.
    bool exact_host = false;  ///< The upstream treats other hosts as different resources.
    bool exact_path = false;  ///< The upstream treats variants of the path as different resources.

    bool matches_host(std::string_view name) const;
    bool matches_method(std::string_view method) const;
    /// A header that the request lists in Connection does not match, because it is not forwarded.
    bool matches_headers(const Fields& fields) const;
    /// Returns true if an application could find the values of `headers` in `fields`. Ignores the case of values,
    /// treats `_` in a name as `-`, and accepts repeated headers and lists.
    bool resembles_headers(const Fields& fields) const;
    bool matches(std::string_view method, std::string_view host_name, std::string_view normalized_path,
                 const Fields& fields) const;
    /// Returns the value of the scope part `path` for a matching request.
    std::string canonical_path(std::string_view normalized_path) const;
};

/// Decodes unreserved characters, removes dot segments (RFC 3986, section 6.2.2) and merges consecutive slashes.
std::string normalize_path(std::string_view raw_path);

class RouteTable {
 public:
    explicit RouteTable(std::vector<RouteMatch> routes);

    enum class Miss : std::uint8_t {
        none,       ///< No route matches (404).
        ambiguous,  ///< The route depends on how `%2F`, `%5C`, `\` or `%00` is interpreted (400).
    };
    /// Receives the index of a matching route, and returns true if the search must continue after it.
    using Skip = std::function<bool(std::size_t)>;
    /// Returns the index of the first matching route.
    Result<std::size_t, Miss> find(const RequestHead& head, const Skip& skip = {}) const;
    std::optional<std::size_t> find(std::string_view method, std::string_view host, std::string_view normalized_path,
                                    const Fields& fields, const Skip& skip = {}) const;

    /// Returns the standard methods and those listed in routes, for use with find_miscased_method().
    const std::vector<std::string>& methods() const { return methods_; }

 private:
    /// A node in the tree of pattern segments. The tree only excludes routes, and RouteMatch::matches() decides.
    struct Node {
        std::map<std::string, std::size_t, std::less<>> literals;  ///< Indexes into `nodes_`.
        std::optional<std::size_t> wildcard;                       ///< The child for every segment.
        std::vector<std::size_t> routes;                           ///< The routes whose segments end here, in order.
    };

    std::size_t find_or_add_child(std::size_t parent, const std::string& segment);
    /// Returns the lowest accepted index below `limit` among the routes that `path` reaches from `node`, or `limit`.
    template <class Accept>
    std::size_t find_below(const Node& node, std::string_view path, std::size_t limit, const Accept& accept) const;

    std::vector<std::string> methods_;
    std::vector<RouteMatch> routes_;
    std::vector<Node> nodes_;  ///< The first node is the root.
};

}  // namespace oncegate::http
