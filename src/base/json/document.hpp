#pragma once
// A JSON document (RFC 8259) that keeps the text of each number, so that no precision is lost. Input that two parsers
// could interpret differently is rejected.

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::base {

/// Limits on nesting depth and size, which bound the stack space and time needed to parse a document. A request body
/// that exceeds a limit is fingerprinted as raw bytes, so changing a limit can make a retry differ from its stored
/// fingerprint.
inline constexpr std::size_t json_depth_max = 128;
inline constexpr std::size_t json_bytes_max = 1U << 20;

/// A parsed document, stored as a flat array of nodes in source order. An object member is a name node followed by its
/// value. The first child of an array or object directly follows its parent.
class JsonDocument {
 public:
    using Index = std::uint32_t;
    enum class Kind : std::uint8_t { null, false_value, true_value, number, string, array, object };

    /// Parses `text`. Returns nullopt for invalid JSON or UTF-8, a byte order mark, an unpaired surrogate, a duplicate
    /// member name, or a document that exceeds the size or depth limit.
    static std::optional<JsonDocument> read(std::string_view text);

    static constexpr Index root = 0;
    Kind kind(Index node) const { return nodes_[node].kind; }

    /// Returns the source text of a number, or the unescaped text of a string or member name.
    std::string_view text(Index node) const;

    /// Returns the first index after `node` and all its descendants.
    Index end(Index node) const { return nodes_[node].end; }

    /// Returns the name nodes of an object, sorted in byte order.
    std::span<const Index> names(Index object) const {
        return {sorted_names_.data() + nodes_[object].offset, nodes_[object].size};
    }

 private:
    class Builder;
    struct Node {
        Index end = 0;
        std::uint32_t offset = 0;  ///< index into `characters_`, or into `sorted_names_` for an object
        std::uint32_t size = 0;    ///< text length in bytes, or the member count for an object
        Kind kind = Kind::null;
    };

    std::vector<Node> nodes_;
    std::vector<Index> sorted_names_;
    std::string characters_;  ///< the text of all numbers, strings and names
};

}  // namespace oncegate::base
