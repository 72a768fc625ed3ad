#pragma once
// Compares the HTTP/1 parser with http-parser, which shares no code with Beast. Request smuggling needs two parsers
// that read the same bytes differently.

#include <http_parser.h>

#include <utility>

#include "fuzz.hpp"
#include "support/http1_parse.hpp"

namespace fuzz {

using oncegate::test::ParsedMessage;
using oncegate::test::ParseState;

/// The first message of an input, as http-parser reads it.
class ReferenceMessage {
 public:
    ReferenceMessage(http_parser_type type, std::string_view input) {
        http_parser_settings settings{};
        settings.on_url = append<&ReferenceMessage::target>;
        settings.on_body = append<&ReferenceMessage::body>;
        settings.on_header_field = append<&ReferenceMessage::name_>;
        settings.on_header_value = [](http_parser* from, const char* data, std::size_t size) {
            auto& message = of(from);
            auto& section = message.has_head ? message.trailers : message.fields;
            section.add(std::exchange(message.name_, {}), oncegate::base::trim_ows({data, size}));
            return 0;
        };
        settings.on_headers_complete = [](http_parser* from) {
            of(from).has_head = true;
            if (from->flags & F_CONTENTLENGTH) of(from).length = from->content_length;
            return 0;
        };
        settings.on_message_complete = [](http_parser* from) {
            of(from).complete = true;
            http_parser_pause(from, 1);
            return 0;
        };
        http_parser_init(&parser, type);
        parser.data = this;
        unread = input.size() - http_parser_execute(&parser, &settings, input.data(), input.size());
    }

    http_parser parser{};
    std::string target, body;
    oncegate::http::Fields fields, trailers;
    oncegate::codec::BodyLength length;
    bool has_head = false;
    bool complete = false;
    std::size_t unread = 0;

 private:
    static ReferenceMessage& of(http_parser* from) { return *static_cast<ReferenceMessage*>(from->data); }

    template <std::string ReferenceMessage::*Member>
    static int append(http_parser* from, const char* data, std::size_t size) {
        (of(from).*Member).append(data, size);
        return 0;
    }

    std::string name_;
};

/// http-parser does not accept a tab everywhere that the grammar does, so the comparison treats tabs as spaces.
inline std::string without_tabs(std::string_view text) {
    std::string result(text);
    std::ranges::replace(result, '\t', ' ');
    return result;
}

inline oncegate::http::Fields without_tabs(const oncegate::http::Fields& fields) {
    oncegate::http::Fields result;
    for (const auto [name, value] : fields) result.add(name, without_tabs(value));
    return result;
}

/// Parses `input` and checks that splitting it does not change the result.
template <bool IsRequest>
ParsedMessage parse(std::string_view input, oncegate::test::ParseOptions options = {}) {
    using oncegate::test::parse_in_segments;
    auto whole = parse_in_segments<IsRequest>(input, input.size(), options);
    for (const auto segment : {std::size_t{1}, 2 + input.size() % 13}) {
        expect(parse_in_segments<IsRequest>(input, segment, options) == whole, "splitting does not change the result");
    }
    return whole;
}

/// http-parser 2.9 treats every name that starts with Transfer-Encoding as that field, and it rejects the largest
/// 64-bit chunk sizes.
inline bool hits_reference_defect(const ParsedMessage& ours, const ReferenceMessage& reference) {
    constexpr std::string_view prefix = "Transfer-Encoding";
    for (const auto field : ours.fields) {
        if (field.name.size() > prefix.size() && oncegate::base::iequals(field.name.substr(0, prefix.size()), prefix)) {
            return true;
        }
    }
    return ours.state == ParseState::partial_body && reference.has_head &&
           reference.parser.http_errno == HPE_INVALID_CONTENT_LENGTH;
}

/// Checks that the reference agrees with everything that was accepted. The reference may accept more.
inline void compare(const ParsedMessage& ours, const ReferenceMessage& reference) {
    if (hits_reference_defect(ours, reference)) return;
    expect(reference.has_head, "the reference accepts the head");
    expect((reference.parser.http_minor == 0) == (ours.version == oncegate::http::HttpVersion::http10),
           "the versions are equal");
    expect(reference.fields == without_tabs(ours.fields), "the header fields are equal");
    expect(reference.length.value_or(0) == ours.length.value_or(0), "the declared lengths are equal");
    if (ours.state == ParseState::bad_body || (ours.state == ParseState::partial_body && !ours.length)) {
        return expect(reference.body.starts_with(without_tabs(ours.body)), "the accepted part of the body is equal");
    }
    expect(reference.body == without_tabs(ours.body), "the bodies are equal");
    expect(reference.complete == (ours.state == ParseState::complete), "both parsers or neither find the end");
    expect(reference.unread == ours.rest.size(), "the message ends at the same byte");
    expect(reference.trailers == without_tabs(ours.trailers), "the trailer fields are equal");
}

}  // namespace fuzz
