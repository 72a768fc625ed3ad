#include "upstream/http2_connections.hpp"

#include <algorithm>
#include <array>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "upstream/connection_auth.hpp"

namespace oncegate::upstream {

namespace {

/// nginx accepts 8 KiB per field and gRPC 8 KiB in total, including the pseudo-headers.
constexpr std::size_t max_shared_head_bytes = 7U << 10;
constexpr std::size_t bytes_per_field = 32;         // RFC 9113, section 6.5.2
constexpr std::size_t max_shared_fields = 90;       // Several servers accept 100, including the pseudo-headers.
constexpr std::size_t max_shared_name_bytes = 128;  // HAProxy accepts 255.
constexpr std::array<std::string_view, 7> common_methods{"GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"};

bool is_printable_ascii(std::string_view text) {
    return std::ranges::all_of(text, [](char c) { return c >= ' ' && c <= '~'; });
}

/// Returns true if `text` is not empty and has only letters, digits and characters of `punctuation`.
bool is_word_with(std::string_view text, std::string_view punctuation) {
    return !text.empty() && std::ranges::all_of(text, [&](char c) {
        return base::is_alpha(c) || base::is_digit(c) || punctuation.contains(c);
    });
}

/// Returns true for base64, with or without padding, whose unused bits are zero (RFC 4648, section 3.5).
bool is_canonical_base64(std::string_view text) {
    const auto bytes = base::decode_base64(text);
    return bytes && base::encode_base64(*bytes).starts_with(text);
}

bool is_ordinary_field(std::string_view name, std::string_view value) {
    constexpr std::string_view binary_suffix = "-bin";
    if (name.size() > max_shared_name_bytes || !is_word_with(name, "-_.")) return false;
    if (base::iequals(name, "Host")) return is_word_with(value, "-_.:[]");
    const auto suffix = name.substr(name.size() - std::min(name.size(), binary_suffix.size()));
    return base::iequals(suffix, binary_suffix) ? is_canonical_base64(value) : is_printable_ascii(value);
}

bool is_ordinary_head(const http::RequestHead& head) {
    if (!std::ranges::contains(common_methods, head.method)) return false;
    if (!head.target.starts_with('/') || !is_printable_ascii(head.target)) return false;
    std::size_t bytes = head.target.size();
    for (const auto [name, value] : head.fields) {
        if (!is_ordinary_field(name, value)) return false;
        bytes += name.size() + value.size() + bytes_per_field;
    }
    return bytes <= max_shared_head_bytes && head.fields.size() <= max_shared_fields;
}

}  // namespace

Purpose purpose_of(const http::RequestHead& head, bool is_keyed, bool may_have_trailers) {
    if (head.fields.contains("Upgrade")) return Purpose::upgrade;
    if (may_have_trailers || !is_ordinary_head(head)) return Purpose::isolated;
    if (connection_auth(head.fields) != ConnectionAuth::none) return Purpose::isolated;
    return is_keyed ? Purpose::keyed : Purpose::plain;
}

}  // namespace oncegate::upstream
