#include "core/key/content_digest.hpp"

#include <algorithm>
#include <string>

#include "base/text/ascii.hpp"
#include "http/content_coding.hpp"
#include "http/form/form.hpp"
#include "http/form/multipart.hpp"

namespace oncegate::core {

namespace {

/// The maximum size of a decompressed form or multipart body, which is parsed in memory.
constexpr std::size_t decoded_form_max = 16U << 20;
/// The maximum size of an uncompressed form or multipart body that is hashed on the event loop.
constexpr std::size_t inline_form_max = 256U << 10;

/// Returns how many bytes a body of `size` bytes may expand to. The ratio limits the work that a small request can
/// cause. It exceeds the highest ratio of gzip, which is about 1,000.
std::size_t decoded_size_limit(std::size_t size) { return std::clamp<std::size_t>(size * 2'000, 4U << 20, 64U << 20); }

/// Returns the Content-Type of a form or multipart body, or an empty view for any other body.
std::string_view form_content_type(const http::Fields& fields) {
    const auto type = fields.find("Content-Type").value_or("");
    const auto starts_with = [&](std::string_view text) { return base::iequals(type.substr(0, text.size()), text); };
    return starts_with("multipart/") || starts_with(http::urlencoded_type) ? type : std::string_view();
}

/// Hashes the digest of unparsed bytes together with the values that determine their meaning.
base::Digest unparsed_digest(std::string_view coding, std::string_view form_type, const base::Digest& digest) {
    base::Sha256 hash;
    hash.update_prefixed("unparsed");
    hash.update_prefixed(coding);
    hash.update_prefixed(http::multipart_boundary(form_type));
    hash.update(digest);
    return hash.finish();
}

base::Digest uncompressed_digest(std::string_view form_type, std::string_view content, const base::Digest& digest) {
    // `curl -d` and Python's urllib label any body as a URL-encoded form. In JSON and XML, '+' is not a space.
    const bool is_document = content.starts_with('{') || content.starts_with('[') || content.starts_with('<');
    if (is_document && http::multipart_boundary(form_type).empty()) return unparsed_digest("", form_type, digest);
    if (const auto fields = http::form_digest(form_type, content)) return *fields;
    if (const auto parts = http::mime_digest(http::multipart_boundary(form_type), content)) return *parts;
    return unparsed_digest("", form_type, digest);
}

}  // namespace

bool has_encoded_content(const http::Fields& fields) {
    return !form_content_type(fields).empty() || !http::content_coding(fields).empty();
}

bool is_slow_to_digest(const http::Fields& fields, std::uint64_t size) {
    return size > inline_form_max ? has_encoded_content(fields) : !http::content_coding(fields).empty();
}

base::Digest exact_digest(const http::Fields& fields, const BodyView& body) {
    return unparsed_digest(http::content_coding(fields), form_content_type(fields), body.digest);
}

base::Digest content_digest(const http::Fields& fields, const BodyView& body) {
    if (body.content) return *body.content;
    const auto coding = http::content_coding(fields);
    const auto form_type = form_content_type(fields);
    if (coding.empty()) return uncompressed_digest(form_type, body.bytes, body.digest);

    base::Sha256 hash;
    std::string form;
    auto limit = decoded_size_limit(body.bytes.size());
    if (!form_type.empty()) limit = std::min(limit, decoded_form_max);
    const auto decoded = http::decode_content(coding, body.bytes, limit, [&](std::string_view block) {
        hash.update(block);
        if (!form_type.empty()) form.append(block);
    });
    return decoded ? uncompressed_digest(form_type, form, hash.finish()) : exact_digest(fields, body);
}

}  // namespace oncegate::core
