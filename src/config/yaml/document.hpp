#pragma once
// Builds a configuration from separate values and writes it as YAML.

#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"
#include "config/yaml/node.hpp"

namespace oncegate::config {

/// Parses `yaml` as one value, without expanding variables. An empty text is an error, and `null` yields a blank node.
Result<Node, Error> parse_value(std::string_view yaml);

/// Returns a scalar whose text is not interpreted as YAML.
Node string_value(std::string_view text);

class Document {
 public:
    /// Replaces the node at `path`, such as `routes[0].idempotency.ttl`, and creates missing parents. The index after
    /// the last item appends to a list. A blank `value` removes the node. `${` is escaped, so that the loader expands
    /// no variables. `origin` is a number that text() reports for the lines of the value.
    Result<void, Error> set(std::string_view path, Node value, std::size_t origin = 0);

    Node& root() { return root_; }

    struct Text {
        std::string yaml;
        std::vector<std::size_t> origins;  ///< The origin of each line.
    };
    Text text() const;

 private:
    Node root_;  ///< `location.line` of each node holds its origin.
};

}  // namespace oncegate::config
