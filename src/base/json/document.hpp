#pragma once
// Parses, searches and serializes JSON documents (RFC 8259). A document keeps the text of each number, so that no
// precision is lost. Input that two parsers could interpret differently is rejected.
//
// Values are selected by JSON pointers (RFC 6901), such as "/order/items/0/id". In a member name, "~1" escapes "/" and
// "~0" escapes "~".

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
inline constexpr std::size_t max_json_depth = 128;
inline constexpr std::size_t max_json_bytes = 1U << 20;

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
    std::string_view text(Index node) const {
        const auto& found = nodes_[node];
        if (found.kind == Kind::object) return {};
        return {characters_.data() + found.offset, found.size};
    }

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
        std::uint32_t offset = 0;  ///< Index into `characters_`, or into `sorted_names_` for an object.
        std::uint32_t size = 0;    ///< Text length in bytes, or the member count for an object.
        Kind kind = Kind::null;
    };

    std::vector<Node> nodes_;
    std::vector<Index> sorted_names_;
    std::string characters_;  ///< The text of all numbers, strings and names.
};

/// Returns the node at `pointer`, or nullopt if the pointer is malformed or matches no value.
std::optional<JsonDocument::Index> json_find(const JsonDocument& document, std::string_view pointer);

/// The result of looking up a JSON pointer (RFC 6901).
struct JsonText {
    enum class Kind : std::uint8_t {
        not_json,  ///< JsonDocument::read() rejected the input.
        absent,    ///< The pointer matches no value.
        other,     ///< The value is a Boolean, an array or an object.
        null,
        number,
        string,
    };
    Kind kind = Kind::not_json;
    std::string value;  ///< The unescaped UTF-8 text of a string, or the canonical_number() of a number.
};

/// Parses `json` and looks up the value at `pointer`.
JsonText json_text_at(std::string_view json, std::string_view pointer);

/// Returns the value at `node` as compact JSON, with the original order of members and the original text of numbers.
std::string serialize_json(const JsonDocument& document, JsonDocument::Index node);

}  // namespace oncegate::base
