#include "http/form/form.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "http/field_values.hpp"
#include "http/form/multipart.hpp"

namespace oncegate::http {

namespace {

constexpr std::string_view multipart_type = "multipart/form-data";

/// Adds the URL-decoded form of `encoded` to `hash`, preceded by its length. The text is decoded twice, first to
/// measure it and then to hash it, so that no buffer is needed.
void hash_decoded(base::Sha256& hash, std::string_view encoded) {
    std::uint64_t length = 0;
    for (UrlencodedBytes bytes(encoded); !bytes.at_end(); bytes.next()) ++length;
    hash.update_uint64(length);
    for (UrlencodedBytes bytes(encoded); !bytes.at_end();) hash.update_byte(bytes.next());
}

std::optional<base::Digest> urlencoded_digest(std::string_view body) {
    if (body.size() > max_urlencoded_bytes) return std::nullopt;
    base::Sha256 hash;
    hash.update_prefixed("urlencoded");
    UrlencodedReader reader(body);
    for (UrlencodedPair pair; reader.next(pair);) {
        hash_decoded(hash, pair.name);
        hash_decoded(hash, pair.value);
    }
    if (reader.too_many()) return std::nullopt;
    return hash.finish();
}

std::optional<base::Digest> multipart_digest(std::string_view boundary, std::string_view body) {
    base::Sha256 hash;
    hash.update_prefixed("multipart");
    MultipartReader reader(boundary, body);
    MultipartPart part;
    for (;;) {
        const auto status = reader.next(part);
        if (status == MultipartReader::PartStatus::malformed) return std::nullopt;
        if (status == MultipartReader::PartStatus::end) return hash.finish();
        hash.update_uint64(part.disposition.size());
        for (const auto& parameter : part.disposition) {
            hash.update_prefixed(parameter.name);
            hash.update_prefixed(parameter.value);
        }
        hash.update_uint64(part.headers.size());
        for (const auto& [name, value] : part.headers) {
            hash.update_prefixed(name);
            hash.update_prefixed(value);
        }
        hash.update_prefixed(part.content);
    }
}

/// Returns the values of the form field `name` in a multipart body. Parsing continues after a match, because the result
/// must be nullopt if any part of the body is malformed.
std::optional<std::vector<std::string>> multipart_values(std::string_view boundary, std::string_view body,
                                                         std::string_view name) {
    std::vector<std::string> values;
    MultipartReader reader(boundary, body);
    MultipartPart part;
    for (auto status = reader.next(part); status != MultipartReader::PartStatus::end; status = reader.next(part)) {
        if (status == MultipartReader::PartStatus::malformed) return std::nullopt;
        if (part.name() != name || values.size() == max_form_values) continue;
        values.emplace_back(part.content.substr(0, max_form_value_bytes));
    }
    return values;
}

}  // namespace

std::optional<base::Digest> form_digest(std::string_view content_type, std::string_view body) {
    const auto type = parse_parameters(content_type);
    if (!type) return std::nullopt;
    if (type->value == urlencoded_type) return urlencoded_digest(body);
    const auto* boundary = type->value == multipart_type ? type->find("boundary") : nullptr;
    return boundary == nullptr ? std::nullopt : multipart_digest(boundary->value, body);
}

std::optional<std::vector<std::string>> form_values(std::string_view content_type, std::string_view body,
                                                    std::string_view name) {
    const auto type = parse_parameters(content_type);
    if (!type) return std::nullopt;
    if (type->value == urlencoded_type) return query_values(body, name);
    const auto* boundary = type->value == multipart_type ? type->find("boundary") : nullptr;
    return boundary == nullptr ? std::nullopt : multipart_values(boundary->value, body, name);
}

std::vector<std::string> query_values(std::string_view query, std::string_view name) {
    std::vector<std::string> values;
    while (!query.empty() && values.size() < max_form_values) {
        auto value = base::take_until(query, '&');
        if (urlencoded_equals(base::take_until(value, '='), name))
            values.push_back(decode_urlencoded(value, max_form_value_bytes));
    }
    return values;
}

bool UrlencodedReader::next(UrlencodedPair& pair) {
    while (!rest_.empty() && ++pairs_ <= max_pairs) {
        pair.value = base::take_until(rest_, '&');
        if (pair.value.empty()) continue;
        pair.name = base::take_until(pair.value, '=');
        return true;
    }
    return false;
}

bool urlencoded_equals(std::string_view encoded, std::string_view text) {
    if (encoded.size() < text.size()) return false;  // Decoding never increases the length.
    UrlencodedBytes bytes(encoded);
    for (const char c : text) {
        if (bytes.at_end() || bytes.next() != c) return false;
    }
    return bytes.at_end();
}

std::string decode_urlencoded(std::string_view encoded, std::size_t max_bytes, UrlencodedBytes::Plus plus) {
    std::string text;
    text.reserve(std::min(encoded.size(), max_bytes));
    UrlencodedBytes bytes(encoded, plus);
    while (!bytes.at_end() && text.size() < max_bytes) text.push_back(bytes.next());
    return text;
}

}  // namespace oncegate::http
