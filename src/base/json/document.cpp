#include "base/json/document.hpp"

#include <algorithm>

#include <boost/json/basic_parser_impl.hpp>
#include "base/text/ascii.hpp"
#include "base/text/utf8.hpp"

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

}  // namespace

/// Builds a JsonDocument from the callbacks of boost::json::basic_parser. The whole input must be in one buffer.
class JsonDocument::Builder {
 public:
    using ErrorCode = boost::system::error_code;
    static constexpr std::size_t max_object_size = json_bytes_max;
    static constexpr std::size_t max_array_size = json_bytes_max;
    static constexpr std::size_t max_key_size = json_bytes_max;
    static constexpr std::size_t max_string_size = json_bytes_max;

    /// `input` is the text being parsed: either `original` or a copy of it made by zero_exponents(). The builder copies
    /// each number from `original`, so the document always contains the real exponents.
    Builder(std::string_view input, std::string_view original) : input_(input), original_(original) {
        document.characters_.reserve(input.size());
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
        document.characters_.append(text);
        return true;
    }

    /// Adds a node to the document. The node's text is everything appended to `characters_` since the previous node.
    bool add(Kind kind) {
        const auto text_end = static_cast<std::uint32_t>(document.characters_.size());
        document.nodes_.push_back({next_index() + 1, text_begin_, text_end - text_begin_, kind});
        text_begin_ = text_end;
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
    std::vector<Index> open_;  ///< unfinished arrays and objects, innermost last
};

std::optional<JsonDocument> JsonDocument::read(std::string_view text) {
    if (text.size() > json_bytes_max || !is_utf8(text)) return std::nullopt;
    boost::json::parse_options options;
    options.max_depth = json_depth_max;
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

std::string_view JsonDocument::text(Index node) const {
    if (kind(node) == Kind::object) return {};
    return std::string_view(characters_).substr(nodes_[node].offset, nodes_[node].size);
}

}  // namespace oncegate::base
