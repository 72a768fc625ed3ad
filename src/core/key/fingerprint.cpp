#include "core/key/fingerprint.hpp"

#include <algorithm>
#include <cstdlib>

#include <boost/endian/conversion.hpp>
#include "base/json/canonical_hash.hpp"
#include "base/text/ascii.hpp"
#include "http/form/form.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

/// Absence and an empty value are different values.
base::Digest hash_of(const std::optional<std::string_view>& value) {
    base::Sha256 hash;
    hash.update_byte(value ? '\1' : '\0');
    if (value) hash.update(*value);
    return hash.finish();
}

/// What was made of the content says how, so that a hash of bytes is never one of a value.
base::Digest tagged(std::string_view how, const base::Digest& digest) {
    base::Sha256 hash;
    hash.update_prefixed(how);
    hash.update(digest);
    return hash.finish();
}

bool has_part(const FingerprintRule& rule, FingerprintPart::Kind kind) {
    return std::any_of(rule.include.begin(), rule.include.end(),
                       [&](const FingerprintPart& part) { return part.kind == kind; });
}

bool reads_json(const FingerprintRule& rule) {
    return has_part(rule, FingerprintPart::Kind::json) ||
           (has_part(rule, FingerprintPart::Kind::body) && rule.body == BodyComparison::json);
}

/// The parts of one request, hashed by a rule. However many of them are JSON, the content is read once.
class PartHasher {
 public:
    PartHasher(const FingerprintRule& rule, const http::RequestHead& head, const Content& content)
        : rule_(rule), head_(head), content_(content), target_(http::split_target(head.target)) {
        if (!reads_json(rule)) return;
        document_ = base::JsonDocument::read(content.bytes);
        if (document_) values_.emplace(*document_, rule.ignore);
    }
    PartHasher(const PartHasher&) = delete;
    PartHasher& operator=(const PartHasher&) = delete;

    base::Digest hash(const FingerprintPart& part) const {
        switch (part.kind) {
            case FingerprintPart::Kind::method: return hash_of(head_.method);
            case FingerprintPart::Kind::path: return hash_of(target_.path);
            case FingerprintPart::Kind::query: return hash_of(target_.query);
            case FingerprintPart::Kind::header: return header(part.name);
            case FingerprintPart::Kind::body: return body();
            case FingerprintPart::Kind::json: return value_at(part.name);
        }
        std::abort();
    }

 private:
    /// Each try of a form's sender makes a boundary of its own.
    base::Digest header(std::string_view name) const {
        const bool strip_boundary = rule_.body == BodyComparison::form && base::iequals(name, "Content-Type");
        const auto lines = head_.fields.count(name);
        if (lines == 0 || (lines == 1 && !strip_boundary)) return hash_of(head_.fields.find(name));
        const auto value = head_.fields.combined(name).value_or("");
        return hash_of(strip_boundary ? http::without_boundary(value) : value);
    }

    base::Digest body() const {
        switch (rule_.body) {
            case BodyComparison::bytes: return content_.digest;
            case BodyComparison::json: return value_at("");
            case BodyComparison::form: {
                const auto fields =
                    http::form_digest(head_.fields.combined("Content-Type").value_or(""), content_.bytes);
                return fields ? tagged("form", *fields) : tagged("bytes", content_.digest);
            }
        }
        std::abort();
    }

    /// A value, none, and a content that has no values are three things; the last is compared as bytes.
    base::Digest value_at(std::string_view pointer) const {
        if (!values_) return tagged("bytes", content_.digest);
        const auto value = values_->at(pointer);
        return value ? tagged("json", *value) : tagged("absent", {});
    }

    const FingerprintRule& rule_;
    const http::RequestHead& head_;
    const Content& content_;
    http::TargetParts target_;
    std::optional<base::JsonDocument> document_;
    std::optional<base::JsonDigest> values_;  ///< of the document
};

}  // namespace

bool reads_content(const FingerprintRule& rule) {
    if (rule.off) return false;
    const bool whole = has_part(rule, FingerprintPart::Kind::body) && rule.body != BodyComparison::bytes;
    return whole || reads_json(rule);
}

Fingerprint fingerprint(const FingerprintRule& rule, const http::RequestHead& head, const Content& content) {
    Fingerprint made;
    made.spec = fingerprint_spec(rule);
    if (rule.off) return made;
    const PartHasher parts(rule, head, content);
    base::Sha256 whole;
    whole.update_prefixed(made.spec);
    made.parts.reserve(rule.include.size());
    for (const auto& part : rule.include) {
        const base::Digest digest = parts.hash(part);
        whole.update(digest);
        made.parts.push_back(boost::endian::load_big_u64(digest.data()));
    }
    made.digest = whole.finish();
    return made;
}

}  // namespace oncegate::core
