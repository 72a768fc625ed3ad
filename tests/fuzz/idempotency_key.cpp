// Keys as clients write them. The first line of an input chooses the syntax and the place by one word.

#include "core/key/key.hpp"

#include "base/text/utf8.hpp"
#include "fuzz.hpp"

namespace {

using namespace oncegate::base;
using namespace oncegate::core;
using namespace oncegate::http;

KeyRule rule_with(KeySyntax syntax) {
    KeyRule rule;
    rule.syntax = syntax;
    rule.max_length = 64;
    rule.reject_personal_data = true;
    return rule;
}

void check(const KeyRule& rule, std::string_view key) {
    const bool controlled = std::any_of(key.begin(), key.end(), [](char c) { return c >= 0 && c < 0x20; });
    fuzz::expect(is_utf8(key) && !controlled, "a key is text");
    std::size_t characters = 0;
    for (const char c : key) characters += (static_cast<unsigned char>(c) & 0xC0U) != 0x80 ? 1U : 0U;
    fuzz::expect(characters >= 1 && characters <= rule.max_length, "a key is as long as the rule says");
}

void read_field(std::string_view value) {
    const auto quoted = parse_key(rule_with(KeySyntax::string), value);
    const auto bare = parse_key(rule_with(KeySyntax::bare), value);
    const auto any = parse_key(rule_with(KeySyntax::any), value);
    for (const auto* key : {&quoted, &bare, &any}) {
        if (*key) check(rule_with(KeySyntax::any), **key);
    }
    fuzz::expect(!quoted || !bare, "no value is both quoted and bare");
    if (quoted) fuzz::expect(any && *any == *quoted, "any takes what string takes");
    if (bare) fuzz::expect(any && *any == *bare, "any takes what bare takes");
    fuzz::expect(!any || quoted || bare, "any takes nothing that neither of the two takes");
}

/// A compound of two places in the content, or one in the query.
void read_content(std::string_view type, std::string_view content) {
    KeyRule rule = rule_with(KeySyntax::any);
    const auto kind = type == "json" ? KeyLocation::Kind::json : KeyLocation::Kind::form;
    const std::string slash = type == "json" ? "/" : "";
    rule.from = {{{kind, slash + "source"}, {kind, slash + "id"}}, {{KeyLocation::Kind::query, "id"}}};
    RequestHead head;
    head.method = "POST";
    head.target = "/?";
    head.target.append(content.substr(0, content.find('\n')));
    head.fields.add("Content-Type", type == "json" ? "application/json" : "application/x-www-form-urlencoded");
    const auto key = read_key(rule, head, content);
    if (!key) return fuzz::expect(!key.error().detail.empty(), "a refused key is told why");
    for (const auto part : key_parts(*key)) check(rule, part);
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto place = take_until(input, '\n');
    if (place == "json" || place == "form") return read_content(place, input);
    read_field(input);
}
