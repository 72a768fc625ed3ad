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

/// Limits that bound the time and stack space used for one document. Changing them changes stored fingerprints.
inline constexpr std::size_t json_depth_max = 128;
inline constexpr std::size_t json_bytes_max = 1U << 20;

/// A text that was read: its values in the order of the text, each a node with an index. Of an object's member the name
/// is a node and its value the next one.
class JsonDocument {
 public:
    using Index = std::uint32_t;
    enum class Kind : std::uint8_t { null, false_value, true_value, number, string, array, object };

    /// Nothing when the text is not JSON, not UTF-8, begins with a byte order mark, has a lone surrogate or two members
    /// of one name in an object, or is larger or deeper than the limits.
    static std::optional<JsonDocument> read(std::string_view text);

    static constexpr Index root = 0;
    Kind kind(Index node) const { return nodes_[node].kind; }

    /// A number as it was written, or a string's or name's characters, unescaped.
    std::string_view text(Index node) const;

    /// The index behind a value and all that is in it. An array's first element has the next index after its own.
    Index end(Index node) const { return nodes_[node].end; }

    /// An object's names, sorted by their bytes.
    std::span<const Index> names(Index object) const {
        return {sorted_names_.data() + nodes_[object].at, nodes_[object].size};
    }

 private:
    class Builder;
    struct Node {
        Index end = 0;
        std::uint32_t at = 0;    ///< where its characters begin, or an object's names
        std::uint32_t size = 0;  ///< bytes of its characters, or the number of names
        Kind kind = Kind::null;
    };

    std::vector<Node> nodes_;
    std::vector<Index> sorted_names_;
    std::string characters_;  ///< the text of all numbers, strings and names
};

}  // namespace oncegate::base
