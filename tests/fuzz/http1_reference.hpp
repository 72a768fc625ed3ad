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
        settings.on_header_value = [](http_parser* context, const char* data, std::size_t size) {
            auto& message = self(context);
            auto& section = message.has_head ? message.trailers : message.fields;
            section.add(std::exchange(message.name_, {}), oncegate::base::trim_ows({data, size}));
            return 0;
        };
        settings.on_headers_complete = [](http_parser* context) {
            self(context).has_head = true;
            if (context->flags & F_CONTENTLENGTH) self(context).length = context->content_length;
            return 0;
        };
        settings.on_message_complete = [](http_parser* context) {
            self(context).complete = true;
            http_parser_pause(context, 1);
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
    static ReferenceMessage& self(http_parser* context) { return *static_cast<ReferenceMessage*>(context->data); }

    template <std::string ReferenceMessage::* member>
    static int append(http_parser* context, const char* data, std::size_t size) {
        (self(context).*member).append(data, size);
        return 0;
    }

    std::string name_;
};

/// Replaces tabs with spaces, because http-parser does not accept a tab everywhere that the grammar allows one.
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
template <bool is_request>
ParsedMessage parse(std::string_view input, oncegate::test::ParseOptions options = {}) {
    using oncegate::test::parse_in_segments;
    auto unsplit = parse_in_segments<is_request>(input, input.size(), options);
    for (const auto segment : {std::size_t{1}, 2 + input.size() % 13}) {
        expect(parse_in_segments<is_request>(input, segment, options) == unsplit,
               "splitting does not change the result");
    }
    return unsplit;
}

/// Returns true if the message triggers a known bug in http-parser 2.9, which treats every name that starts with
/// Transfer-Encoding as that field and rejects the largest 64-bit chunk sizes.
inline bool hits_reference_defect(const ParsedMessage& actual, const ReferenceMessage& reference) {
    constexpr std::string_view prefix = "Transfer-Encoding";
    for (const auto field : actual.fields) {
        if (field.name.size() > prefix.size() && oncegate::base::iequals(field.name.substr(0, prefix.size()), prefix)) {
            return true;
        }
    }
    return actual.state == ParseState::partial_body && reference.has_head &&
           reference.parser.http_errno == HPE_INVALID_CONTENT_LENGTH;
}

/// Checks that http-parser reads an accepted message in the same way. http-parser may accept additional messages.
inline void compare(const ParsedMessage& actual, const ReferenceMessage& reference) {
    if (hits_reference_defect(actual, reference)) return;
    expect(reference.has_head, "the reference accepts the head");
    expect((reference.parser.http_minor == 0) == (actual.version == oncegate::http::HttpVersion::http10),
           "the versions are equal");
    expect(reference.fields == without_tabs(actual.fields), "the header fields are equal");
    expect(reference.length.value_or(0) == actual.length.value_or(0), "the declared lengths are equal");
    if (actual.state == ParseState::bad_body || (actual.state == ParseState::partial_body && !actual.length)) {
        return expect(reference.body.starts_with(without_tabs(actual.body)), "the accepted part of the body is equal");
    }
    expect(reference.body == without_tabs(actual.body), "the bodies are equal");
    expect(reference.complete == (actual.state == ParseState::complete), "the parsers agree on completeness");
    expect(reference.unread == actual.rest.size(), "the message ends at the same byte");
    expect(reference.trailers == without_tabs(actual.trailers), "the trailer fields are equal");
}

}  // namespace fuzz
