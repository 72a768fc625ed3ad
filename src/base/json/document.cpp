#include "base/json/document.hpp"

#include <algorithm>
#include <boost/json/basic_parser_impl.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string_view.hpp>

#include "base/json/number.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::base {

namespace {

/// Returns a copy of `json` in which every digit of every number's exponent is 0, so that Boost.JSON can parse numbers
/// with very large exponents. The copy has the same byte offsets and the same syntax errors as `json`.
std::string zero_exponents(std::string_view json) {
    std::string copy(json);
    bool in_string = false;
    bool in_exponent = false;
    for (std::size_t i = 0; i < copy.size(); ++i) {
        const char c = copy[i];
        if (in_exponent && is_digit(c)) copy[i] = '0';
        if (c == '"') in_string = !in_string;
        if (c == '\\') ++i;
        if (!is_digit(c) && c != '+' && c != '-') in_exponent = !in_string && lower(c) == 'e';
    }
    return copy;
}

using Index = JsonDocument::Index;

/// Decodes "~0" and "~1" in a single pass, so "~01" becomes "~1" and not "/" (RFC 6901, section 4).
std::optional<std::string> unescape_token(std::string_view token) {
    std::string out;
    for (std::size_t i = 0; i < token.size(); ++i) {
        if (token[i] != '~') {
            out.push_back(token[i]);
            continue;
        }
        const auto code = token.substr(++i, 1);
        if (code != "0" && code != "1") return std::nullopt;
        out.push_back(code == "0" ? '~' : '/');
    }
    return out;
}

std::optional<Index> find_member(const JsonDocument& document, Index object, std::string_view name) {
    const auto names = document.names(object);
    const auto found = std::lower_bound(names.begin(), names.end(), name, [&](Index candidate, std::string_view key) {
        return document.text(candidate) < key;
    });
    if (found == names.end() || document.text(*found) != name) return std::nullopt;
    return *found + 1;
}

/// Returns the array element at index `token`. "-" and indexes with leading zeros never match (RFC 6901, section 4).
std::optional<Index> find_element(const JsonDocument& document, Index array, std::string_view token) {
    if (token.size() > 1 && token.front() == '0') return std::nullopt;
    auto index = parse_integer<Index>(token);
    if (!index) return std::nullopt;
    const Index end = document.end(array);
    for (Index node = array + 1; node < end; node = document.end(node)) {
        if ((*index)-- == 0) return node;
    }
    return std::nullopt;
}

using Index = JsonDocument::Index;
using Kind = JsonDocument::Kind;

std::string quoted(std::string_view text) { return boost::json::serialize(boost::json::string_view(text)); }

/// Appends the value at `node` to `out`. max_json_depth bounds the recursion.
void write(const JsonDocument& document, Index node, std::string& out) {
    switch (document.kind(node)) {
        case Kind::null: out.append("null"); return;
        case Kind::false_value: out.append("false"); return;
        case Kind::true_value: out.append("true"); return;
        case Kind::number: out.append(document.text(node)); return;
        case Kind::string: out.append(quoted(document.text(node))); return;
        case Kind::array:
            out.push_back('[');
            for (Index element = node + 1; element < document.end(node); element = document.end(element)) {
                if (element != node + 1) out.push_back(',');
                write(document, element, out);
            }
            out.push_back(']');
            return;
        case Kind::object:
            out.push_back('{');
            for (Index name = node + 1; name < document.end(node); name = document.end(name + 1)) {
                if (name != node + 1) out.push_back(',');
                out.append(quoted(document.text(name))).push_back(':');
                write(document, name + 1, out);
            }
            out.push_back('}');
            return;
    }
}

}  // namespace

/// Builds a JsonDocument from the callbacks of boost::json::basic_parser. The whole input must be in one buffer.
class JsonDocument::Builder {
 public:
    using ErrorCode = boost::system::error_code;
    static constexpr std::size_t max_object_size = max_json_bytes;
    static constexpr std::size_t max_array_size = max_json_bytes;
    static constexpr std::size_t max_key_size = max_json_bytes;
    static constexpr std::size_t max_string_size = max_json_bytes;

    /// `input` is the text being parsed: either `original` or a copy of it made by zero_exponents(). The builder copies
    /// each number from `original`, so the document always contains the real exponents.
    Builder(std::string_view input, std::string_view original) : input_(input), original_(original) {
        document.characters_.resize(input.size());  // Unescaping never makes a text longer.
        // A typical small document then needs no reallocation.
        const auto expected_nodes = std::min<std::size_t>(input.size() / 4, 512);
        document.nodes_.reserve(expected_nodes);
        document.sorted_names_.reserve(expected_nodes / 2);
        open_.reserve(8);
    }

    bool on_document_begin(ErrorCode&) { return true; }
    bool on_document_end(ErrorCode&) { return true; }
    bool on_array_begin(ErrorCode&) { return open(Kind::array); }
    bool on_array_end(std::size_t, ErrorCode&) { return close(); }
    bool on_object_begin(ErrorCode&) { return open(Kind::object); }
    bool on_object_end(std::size_t, ErrorCode& error) { return index_names(open_.back(), error) && close(); }
    bool on_key_part(std::string_view text, std::size_t, ErrorCode&) { return append(text); }
    bool on_key(std::string_view text, std::size_t, ErrorCode&) { return append(text) && add(Kind::string); }
    bool on_string_part(std::string_view text, std::size_t, ErrorCode&) { return append(text); }
    bool on_string(std::string_view text, std::size_t, ErrorCode&) { return append(text) && add(Kind::string); }
    bool on_number_part(std::string_view, ErrorCode&) { return true; }
    bool on_int64(std::int64_t, std::string_view text, ErrorCode&) { return add_number(text); }
    bool on_uint64(std::uint64_t, std::string_view text, ErrorCode&) { return add_number(text); }
    bool on_double(double, std::string_view text, ErrorCode&) { return add_number(text); }
    bool on_bool(bool value, ErrorCode&) { return add(value ? Kind::true_value : Kind::false_value); }
    bool on_null(ErrorCode&) { return add(Kind::null); }
    bool on_comment_part(std::string_view, ErrorCode&) { return true; }
    bool on_comment(std::string_view, ErrorCode&) { return true; }

    JsonDocument document;

 private:
    Index next_index() const { return static_cast<Index>(document.nodes_.size()); }

    bool append(std::string_view text) {
        const auto space = std::span<char>(document.characters_).subspan(text_end_, text.size());
        std::copy_n(text.data(), text.size(), space.data());
        text_end_ += static_cast<std::uint32_t>(text.size());
        return true;
    }

    /// Adds a node to the document. The node's text is everything appended to `characters_` since the previous node.
    bool add(Kind kind) {
        const Node node{next_index() + 1, text_begin_, text_end_ - text_begin_, kind};
        document.nodes_.push_back(node);
        text_begin_ = text_end_;
        return true;
    }

    bool add_number(std::string_view text) {
        const auto offset = static_cast<std::size_t>(text.data() - input_.data());
        return append(original_.substr(offset, text.size())) && add(Kind::number);
    }

    bool open(Kind kind) {
        open_.push_back(next_index());
        return add(kind);
    }

    bool close() {
        document.nodes_[open_.back()].end = next_index();
        open_.pop_back();
        return true;
    }

    /// Sorts the member names of a complete object. Fails if a name occurs twice.
    bool index_names(Index object, ErrorCode& error) {
        auto& all_names = document.sorted_names_;
        auto& node = document.nodes_[object];
        node.offset = static_cast<std::uint32_t>(all_names.size());
        for (Index name = object + 1; name < next_index(); name = document.end(name + 1)) all_names.push_back(name);
        const auto names = std::span(all_names).subspan(node.offset);
        node.size = static_cast<std::uint32_t>(names.size());
        const auto name_text = [this](Index name) { return document.text(name); };
        std::ranges::sort(names, {}, name_text);
        if (std::ranges::adjacent_find(names, {}, name_text) == names.end()) return true;
        error = boost::json::error::syntax;
        return false;
    }

    std::string_view input_;
    std::string_view original_;
    std::uint32_t text_begin_ = 0;
    std::uint32_t text_end_ = 0;
    std::vector<Index> open_;  ///< Unfinished arrays and objects, innermost last.
};

std::optional<JsonDocument> JsonDocument::read(std::string_view text) {
    if (text.size() > max_json_bytes || !is_utf8(text)) return std::nullopt;
    boost::json::parse_options options;
    options.max_depth = max_json_depth;
    boost::system::error_code error;
    const auto parse = [&](std::string_view input) -> std::optional<JsonDocument> {
        boost::json::basic_parser<Builder> parser(options, input, text);
        if (parser.write_some(false, input.data(), input.size(), error) != input.size() || error) return std::nullopt;
        return std::move(parser.handler().document);
    };
    auto document = parse(text);
    // Boost.JSON rejects exponents that do not fit in 32 bits, although they are valid JSON. Parse again with the
    // exponents masked, because rejecting such a body would change its fingerprint and break matching with stored
    // records.
    if (error == boost::json::error::exponent_overflow) return parse(zero_exponents(text));
    return document;
}

std::optional<Index> json_find(const JsonDocument& document, std::string_view pointer) {
    std::optional<Index> node = JsonDocument::root;
    while (node && !pointer.empty()) {
        if (!consume(pointer, '/')) return std::nullopt;
        const auto token = unescape_token(take_while(pointer, [](char c) { return c != '/'; }));
        if (!token) return std::nullopt;
        // A scalar has no child nodes, so find_element() returns nullopt for it.
        const bool is_object = document.kind(*node) == JsonDocument::Kind::object;
        node = is_object ? find_member(document, *node, *token) : find_element(document, *node, *token);
    }
    return node;
}

JsonText json_text_at(std::string_view json, std::string_view pointer) {
    const auto document = JsonDocument::read(json);
    if (!document) return {JsonText::Kind::not_json, {}};
    const auto found = json_find(*document, pointer);
    if (!found) return {JsonText::Kind::absent, {}};
    const auto kind = document->kind(*found);
    if (kind == JsonDocument::Kind::null) return {JsonText::Kind::null, {}};
    if (kind == JsonDocument::Kind::number) return {JsonText::Kind::number, canonical_number(document->text(*found))};
    if (kind != JsonDocument::Kind::string) return {JsonText::Kind::other, {}};
    return {JsonText::Kind::string, std::string(document->text(*found))};
}

std::string serialize_json(const JsonDocument& document, Index node) {
    std::string out;
    write(document, node, out);
    return out;
}

}  // namespace oncegate::base
