// Fuzzes idempotency key extraction. The first input line selects the source: "json", "form", or otherwise a header.

#include "core/key/key.hpp"

#include "base/text/encoding.hpp"
#include "fuzz.hpp"

namespace {

using namespace oncegate::base;
using namespace oncegate::core;
using namespace oncegate::http;

KeyRule make_rule(KeySyntax syntax) {
    KeyRule rule;
    rule.syntax = syntax;
    rule.max_length = 64;
    rule.reject_personal_data = true;
    return rule;
}

void check_key(const KeyRule& rule, std::string_view key) {
    const bool has_control = std::any_of(key.begin(), key.end(), [](char c) { return c >= 0 && c < 0x20; });
    fuzz::expect(is_utf8(key) && !has_control, "the key is UTF-8 without control characters");
    std::size_t characters = 0;
    for (const char c : key) characters += (static_cast<unsigned char>(c) & 0xC0U) != 0x80 ? 1U : 0U;
    fuzz::expect(characters >= 1 && characters <= rule.max_length, "the key length is within the limits");
}

void check_header(std::string_view value) {
    const auto quoted = parse_key(make_rule(KeySyntax::string), value);
    const auto bare = parse_key(make_rule(KeySyntax::bare), value);
    const auto any = parse_key(make_rule(KeySyntax::any), value);
    for (const auto* key : {&quoted, &bare, &any}) {
        if (*key) check_key(make_rule(KeySyntax::any), **key);
    }
    fuzz::expect(!quoted || !bare, "no value is both quoted and bare");
    if (quoted) fuzz::expect(any && *any == *quoted, "syntax 'any' accepts every quoted key");
    if (bare) fuzz::expect(any && *any == *bare, "syntax 'any' accepts every bare key");
    fuzz::expect(!any || quoted || bare, "syntax 'any' accepts only quoted or bare keys");
}

/// Reads a compound key from two body fields, with a query parameter as the alternative source.
void check_body(std::string_view type, std::string_view body) {
    KeyRule rule = make_rule(KeySyntax::any);
    const auto kind = type == "json" ? KeyLocation::Kind::json : KeyLocation::Kind::form;
    const std::string slash = type == "json" ? "/" : "";
    rule.from = {{{kind, slash + "source"}, {kind, slash + "id"}}, {{KeyLocation::Kind::query, "id"}}};
    RequestHead head;
    head.method = "POST";
    head.target = "/?";
    head.target.append(body.substr(0, body.find('\n')));
    head.fields.add("Content-Type", type == "json" ? "application/json" : "application/x-www-form-urlencoded");
    const auto key = read_key(rule, head, body);
    if (!key) return fuzz::expect(!key.error().detail.empty(), "a rejection includes a reason");
    for (const auto part : key_parts(*key)) check_key(rule, part);
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto source = take_until(input, '\n');
    if (source == "json" || source == "form") return check_body(source, input);
    check_header(input);
}
