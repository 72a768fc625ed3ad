// Converts a route's `fingerprint` settings to and from a string, called the fingerprint spec. Each record stores its
// spec, so later versions of the proxy must be able to read this format.

#include <algorithm>

#include <boost/url/encode.hpp>
#include <boost/url/grammar/lut_chars.hpp>
#include <boost/url/grammar/vchars.hpp>
#include "base/enum_names.hpp"
#include "base/text/ascii.hpp"
#include "core/key/fingerprint.hpp"
#include "http/form/form.hpp"

namespace oncegate::core {

namespace {

constexpr std::string_view spec_version = "2";
constexpr std::string_view spec_off = "off";
constexpr std::string_view spec_detected_json = "auto-json";

constexpr std::string_view ignore_prefix = "ignore:";

/// Appends a space, `prefix` and `name` to a spec. Percent-encodes '%' and any byte that is not visible ASCII.
void append_word(std::string& out, std::string_view prefix, std::string_view name) {
    static constexpr auto unescaped = boost::urls::grammar::lut_chars(boost::urls::grammar::vchars) - '%';
    out.append(" ").append(prefix);
    if (std::ranges::all_of(name, unescaped)) {
        out.append(name);
    } else {
        out.append(boost::urls::encode(name, unescaped));
    }
}

std::string unescape(std::string_view word) {
    return http::decode_urlencoded(word, word.size(), http::UrlencodedBytes::Plus::is_plus);
}

void append_part(std::string& out, const FingerprintPart& part) {
    if (part.kind == FingerprintPart::Kind::header) return append_word(out, "header:", base::to_lower(part.name));
    if (part.kind == FingerprintPart::Kind::json) return append_word(out, "json:", part.name);
    out.push_back(' ');
    out.append(base::name_of(part.kind));
}

std::optional<FingerprintPart> parse_spec_part(std::string_view word) {
    const auto kind = base::parse_enum<FingerprintPart::Kind>(base::take_until(word, ':'));
    if (!kind) return std::nullopt;
    return FingerprintPart{*kind, unescape(word), *kind == FingerprintPart::Kind::header};
}

std::vector<std::string_view> split_words(std::string_view text) {
    std::vector<std::string_view> out;
    while (!text.empty()) {
        if (const auto word = base::take_until(text, ' '); !word.empty()) out.push_back(word);
    }
    return out;
}

}  // namespace

std::string fingerprint_spec(const FingerprintRule& rule) {
    if (rule.off) return std::string(spec_off);
    std::string out(spec_version);
    out.reserve(79);  // enough for the default rule
    out.append(" ").append(rule.is_detected_json ? spec_detected_json : base::name_of(rule.body));
    for (const auto& part : rule.include) append_part(out, part);
    for (const auto& pointer : rule.ignore) append_word(out, ignore_prefix, pointer);
    return out;
}

std::optional<FingerprintRule> parse_fingerprint_spec(std::string_view spec) {
    FingerprintRule rule;
    if (spec == spec_off) {
        rule.off = true;
        return rule;
    }
    const auto words = split_words(spec);
    if (words.size() < 2 || words[0] != spec_version) return std::nullopt;
    rule.is_detected_json = words[1] == spec_detected_json;
    const auto body =
        rule.is_detected_json ? std::optional(BodyComparison::automatic) : base::parse_enum<BodyComparison>(words[1]);
    if (!body) return std::nullopt;
    rule.body = *body;
    rule.include.clear();
    for (std::size_t i = 2; i < words.size(); ++i) {
        if (words[i].starts_with(ignore_prefix)) {
            rule.ignore.push_back(unescape(words[i].substr(ignore_prefix.size())));
        } else if (auto part = parse_spec_part(words[i])) {
            rule.include.push_back(std::move(*part));
        } else {
            return std::nullopt;
        }
    }
    // Reject a spec that does not serialize back to the same string. This version of the proxy cannot have written it
    // and might misinterpret it.
    if (fingerprint_spec(rule) != spec) return std::nullopt;
    return rule;
}

std::string differing_part(const Fingerprint& a, const Fingerprint& b) {
    if (a.spec != b.spec) return {};
    const auto words = split_words(a.spec);
    for (std::size_t i = 0; i < std::min(a.parts.size(), b.parts.size()); ++i) {
        if (a.parts[i] == b.parts[i] || i + 2 >= words.size()) continue;
        const auto word = words[i + 2];
        if (word == "operation") return "operation header";
        return std::string(word.starts_with("header:") ? "header" : word.starts_with("json:") ? "body" : word);
    }
    return {};
}

bool differs_in_spelling(const Fingerprint& a, const Fingerprint& b) {
    return a.spec == b.spec && a.digest != b.digest && !a.parts.empty() && a.parts == b.parts;
}

bool differs_in_target(const Fingerprint& a, const Fingerprint& b) {
    const auto part = differing_part(a, b);
    return part == "host" || part == "path" || part == "query" || differs_in_spelling(a, b);
}

}  // namespace oncegate::core
