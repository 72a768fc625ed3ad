#include "core/key/fingerprint.hpp"

#include <algorithm>

#include <boost/endian/conversion.hpp>
#include "base/json/canonical_hash.hpp"
#include "base/remembered.hpp"
#include "base/result.hpp"
#include "base/text/ascii.hpp"
#include "http/content_coding.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

/// Limits the CPU time that `body: auto` spends on parsing. A change does not affect existing records, but it changes
/// the operation IDs of new ones whose size is between the two limits.
constexpr std::size_t max_detected_json_bytes = 8U << 10;

/// Hashes a value so that an absent value differs from an empty one.
base::Digest hash_optional(const std::optional<std::string_view>& value) {
    base::Sha256 hash;
    hash.update_byte(value ? '\1' : '\0');
    if (value) hash.update(*value);
    return hash.finish();
}

/// Returns hash_optional(value), which is computed in advance for the usual method and for an empty query.
base::Digest hash_common(std::string_view value) {
    static const auto empty = hash_optional("");
    static const auto post = hash_optional("POST");
    if (value.empty()) return empty;
    return value == "POST" ? post : hash_optional(value);
}

base::Digest hash_content_type(std::string_view value) { return hash_optional(canonical_content_type(value)); }

base::Digest hash_path(std::string_view path) { return hash_optional(canonical_path(path)); }

/// Hashes a value that is empty in many requests, at no cost in that case.
base::Digest hash_unless_empty(std::string_view value) { return value.empty() ? base::Digest{} : hash_optional(value); }

/// Hashes `digest` together with a label for how the body was interpreted, such as "json". A body hashed as raw bytes
/// therefore never matches a body that was parsed.
base::Digest tagged(std::string_view tag, const base::Digest& digest) {
    base::Sha256 hash;
    hash.update_prefixed(tag);
    hash.update(digest);
    return hash.finish();
}

/// Returns the same hash for all spellings of a path.
base::Digest hash_any_spelling(std::string_view path) {
    base::Sha256 hash;
    for (const auto& segment : http::lenient_segments(path)) hash.update_prefixed(base::to_lower(segment));
    return hash.finish();
}

bool reads_json(const FingerprintRule& rule) {
    return rule.is_detected_json || has_kind(rule.include, FingerprintPart::Kind::json) ||
           (has_kind(rule.include, FingerprintPart::Kind::body) && rule.body == BodyComparison::json);
}

FingerprintRule with_raw_body(FingerprintRule rule) {
    rule.body = BodyComparison::bytes;
    rule.ignore.clear();
    for (auto& part : rule.include) {
        if (part.kind == FingerprintPart::Kind::json) part = {FingerprintPart::Kind::body, {}, false};
    }
    return rule;
}

/// Returns the body, decompressed into `buffer` if `rule` requires that. Returns nullopt if the body is opaque.
std::optional<std::string_view> content_to_compare(const FingerprintRule& rule, const http::Fields& fields,
                                                   std::string_view body, std::string& buffer) {
    if (body.empty() || !reads_body(rule, fields)) return body;
    const auto content = http::readable_content(fields, body, buffer);
    if (content) return *content;
    // A malformed body is read as sent, because some clients mislabel uncompressed bodies.
    return content.error() == http::DecodeError::malformed ? std::optional(body) : std::nullopt;
}

/// Hashes the individual parts of a request. The body is parsed as JSON and hashed at most once.
class PartHasher {
 public:
    PartHasher(const FingerprintRule& rule, const http::RequestHead& head, const BodyView& body)
        : rule_(rule), head_(head), body_(body), target_(http::split_target(head.target)) {
        if (!reads_json(rule)) return;
        std::string buffer;
        const auto content = http::readable_content(head.fields, body.bytes, buffer);
        document_ = base::JsonDocument::read(content ? *content : body.bytes);
        // Many parsers read 1 and 1.0 as different types, so only an explicit setting makes them equal.
        const auto numbers = rule.is_detected_json ? base::JsonNumbers::by_text : base::JsonNumbers::by_value;
        if (document_) values_.emplace(*document_, rule.ignore, numbers);
    }
    PartHasher(const PartHasher&) = delete;
    PartHasher& operator=(const PartHasher&) = delete;

    base::Digest hash(const FingerprintPart& part) const {
        switch (part.kind) {
            case FingerprintPart::Kind::method: return hash_common(head_.method);
            case FingerprintPart::Kind::path: return base::remembered<hash_path>(target_.path);
            case FingerprintPart::Kind::query: return hash_common(canonical_query(target_.query));
            case FingerprintPart::Kind::host: return base::remembered<hash_unless_empty>(canonical_host(head_));
            case FingerprintPart::Kind::operation: return hash_unless_empty(operation_headers(head_.fields));
            case FingerprintPart::Kind::header: return hash_header(part.name);
            case FingerprintPart::Kind::body: return hash_body();
            case FingerprintPart::Kind::json: return hash_json(part.name);
        }
        base::fatal_error("invalid enumerator");
    }

 private:
    base::Digest hash_header(std::string_view name) const {
        static const auto absent = hash_optional(std::nullopt);
        if (!head_.fields.contains(name)) return absent;
        const auto value = head_.fields.combined(name).value_or("");
        return base::iequals(name, "Content-Type") ? base::remembered<hash_content_type>(value) : hash_optional(value);
    }

    base::Digest hash_body() const {
        switch (rule_.body) {
            case BodyComparison::automatic: return rule_.is_detected_json ? hash_json("") : hash_content();
            case BodyComparison::bytes: return exact_digest(head_.fields, body_);
            case BodyComparison::json: return hash_json("");
        }
        base::fatal_error("invalid enumerator");
    }

    base::Digest hash_content() const {
        if (!content_) content_ = content_digest(head_.fields, body_);
        return *content_;
    }

    /// Hashes the JSON value at `pointer`, or its absence. A body that is not valid JSON is compared as a whole.
    base::Digest hash_json(std::string_view pointer) const {
        if (!values_) return hash_content();
        const auto value = values_->at(pointer);
        return value ? tagged("json", *value) : tagged("absent", {});
    }

    const FingerprintRule& rule_;
    const http::RequestHead& head_;
    const BodyView& body_;
    http::TargetParts target_;
    std::optional<base::JsonDocument> document_;
    std::optional<base::JsonDigest> values_;  ///< Refers to document_.
    mutable std::optional<base::Digest> content_;
};

}  // namespace

bool compares_whole_request(const FingerprintRule& rule) {
    using Kind = FingerprintPart::Kind;
    const auto includes = [&](Kind kind) { return std::ranges::contains(rule.include, kind, &FingerprintPart::kind); };
    return !rule.off && rule.ignore.empty() && includes(Kind::path) && includes(Kind::query) && includes(Kind::body);
}

bool reads_body(const FingerprintRule& rule, const http::Fields& fields) {
    if (rule.off) return false;
    const bool parses_body = has_kind(rule.include, FingerprintPart::Kind::body) && rule.body != BodyComparison::bytes;
    return reads_json(rule) || (parses_body && has_encoded_content(fields));
}

bool is_opaque(const FingerprintRule& rule, const http::Fields& fields, std::string_view body) {
    std::string buffer;
    return !content_to_compare(rule, fields, body, buffer);
}

bool detects_json(const FingerprintRule& rule, const http::Fields& fields, std::uint64_t content_size) {
    return !rule.off && rule.body == BodyComparison::automatic && content_size > 0 &&
           content_size <= max_detected_json_bytes && has_kind(rule.include, FingerprintPart::Kind::body) &&
           declares_utf8_json(fields);
}

std::optional<FingerprintRule> rule_for_body(const FingerprintRule& rule, const http::Fields& fields,
                                             std::string_view body) {
    std::string buffer;
    const auto content = content_to_compare(rule, fields, body, buffer);
    if (!content) return with_raw_body(rule);
    if (!detects_json(rule, fields, content->size())) return std::nullopt;
    auto detected = rule;
    detected.is_detected_json = true;
    return detected;
}

Fingerprint fingerprint(const FingerprintRule& rule, const http::RequestHead& head, const BodyView& body) {
    Fingerprint result;
    result.spec = fingerprint_spec(rule);
    if (rule.off) return result;
    const PartHasher parts(rule, head, body);
    base::Sha256 hash;
    hash.update_prefixed(result.spec);
    result.parts.reserve(rule.include.size());
    for (const auto& part : rule.include) {
        base::Digest digest = parts.hash(part);
        hash.update(digest);
        if (part.kind == FingerprintPart::Kind::path)
            digest = base::remembered<hash_any_spelling>(http::split_target(head.target).path);
        result.parts.push_back(boost::endian::load_big_u64(digest.data()));
    }
    result.digest = hash.finish();
    return result;
}

}  // namespace oncegate::core
