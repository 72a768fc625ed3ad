#include "http/form/multipart.hpp"

#include <algorithm>
#include <cstring>

#include "base/text/ascii.hpp"

namespace oncegate::http {

namespace {

constexpr std::string_view line_end = "\r\n";
constexpr std::size_t max_header_lines = 32;
constexpr std::size_t max_header_bytes = 16U << 10;
constexpr std::size_t max_parts = 1'000;

/// Works like std::string_view::find(), but runs in linear time even on adversarial input.
std::size_t find_substring(std::string_view text, std::string_view needle) {
    const auto* match = static_cast<const char*>(::memmem(text.data(), text.size(), needle.data(), needle.size()));
    return match == nullptr ? std::string_view::npos : static_cast<std::size_t>(match - text.data());
}

/// Returns true if `text` is a valid multipart boundary: 1 to 70 permitted characters without a trailing space
/// (RFC 2046, section 5.1.1).
bool is_boundary(std::string_view text) {
    constexpr std::size_t max_length = 70;
    const auto allowed = [](char c) {
        return base::is_alpha(c) || base::is_digit(c) || std::string_view("'()+_,-./:=? ").contains(c);
    };
    return !text.empty() && text.size() <= max_length && text.back() != ' ' &&
           std::all_of(text.begin(), text.end(), allowed);
}

/// Decodes %22, %0D and %0A in a quoted name (HTML standard, "multipart/form-data encoding algorithm").
std::string decode_name(std::string_view text) {
    std::string decoded;
    for (std::size_t i = 0; i < text.size(); ++i) {
        const auto escape = text.substr(i, 3);
        const char unescaped = base::iequals(escape, "%22")   ? '"'
                               : base::iequals(escape, "%0d") ? '\r'
                               : base::iequals(escape, "%0a") ? '\n'
                                                              : '\0';
        decoded.push_back(unescaped == '\0' ? text[i] : unescaped);
        if (unescaped != '\0') i += 2;
    }
    return decoded;
}

/// Removes the next delimiter line and the text before it from `rest`, and returns that text. `delimiter` is LF, "--"
/// and the boundary. Sets `closed` if the line is the closing delimiter.
std::optional<std::string_view> take_mime_part(std::string_view& rest, std::string_view delimiter, bool& closed) {
    const auto marker = delimiter.substr(1);
    for (std::size_t start = 0; start < rest.size();) {
        if (auto line = rest.substr(start); line.starts_with(marker)) {
            line.remove_prefix(marker.size());
            closed = line.starts_with("--");
            if (closed) line.remove_prefix(2);
            base::skip_ows(line);
            base::consume(line, '\r');
            if (line.empty() || base::consume(line, '\n')) return std::exchange(rest, line).substr(0, start);
        }
        const auto next = find_substring(rest.substr(start), delimiter);
        if (next == std::string_view::npos) break;
        start += next + 1;
    }
    return std::nullopt;
}

bool hash_mime_body(base::Sha256& hash, std::string_view boundary, std::string_view body, int levels);

/// Hashes a part that is itself a multipart body, such as an OData change set. Returns nullopt for any other part.
std::optional<base::Digest> nested_mime_digest(std::string_view part, int levels) {
    base::Sha256 hash;
    std::string boundary;
    for (std::size_t lines = 0; lines < max_header_lines; ++lines) {
        auto value = base::take_until(part, '\n');
        if (value.size() > max_header_bytes) break;
        if (value.ends_with('\r')) value.remove_suffix(1);
        if (value.empty())
            return hash_mime_body(hash, boundary, part, levels) ? std::optional(hash.finish()) : std::nullopt;
        const auto name = base::take_until(value, ':');
        std::string text(value);
        if (boundary.empty() && base::iequals(name, "Content-Type")) {
            boundary = multipart_boundary(value);
            const auto type = parse_parameters(value);
            const auto* parameter = type ? type->find("boundary") : nullptr;
            if (boundary.empty() || parameter == nullptr) break;
            text.erase(parameter->begin, parameter->end - parameter->begin);
        }
        hash.update_byte('h');
        hash.update_prefixed(name);
        hash.update_prefixed(text);
    }
    return std::nullopt;
}

/// Adds the parts of `body` to `hash`, with up to `levels` levels of nested parts. Returns false if it is malformed.
bool hash_mime_body(base::Sha256& hash, std::string_view boundary, std::string_view body, int levels) {
    // RFC 2046 allows 70 characters, but servers accept more. The limit bounds the cost of each search.
    constexpr std::size_t max_boundary_length = 256;
    if (boundary.empty() || boundary.size() > max_boundary_length) return false;
    const auto delimiter = std::string("\n--").append(boundary);
    bool closed = false;
    if (!take_mime_part(body, delimiter, closed)) return false;
    while (!closed) {
        const auto part = take_mime_part(body, delimiter, closed);
        if (!part) return false;
        if (const auto nested = levels > 0 ? nested_mime_digest(*part, levels - 1) : std::nullopt) {
            hash.update_byte('n');
            hash.update(*nested);
        } else {
            hash.update_byte('p');
            hash.update_prefixed(*part);
        }
    }
    return true;
}

}  // namespace

std::string multipart_boundary(std::string_view content_type) {
    const auto type = parse_parameters(content_type);
    const auto* boundary = type && type->value.starts_with("multipart/") ? type->find("boundary") : nullptr;
    return boundary == nullptr ? std::string() : boundary->value;
}

std::optional<base::Digest> mime_digest(std::string_view boundary, std::string_view body) {
    constexpr int nested_levels = 3;
    base::Sha256 hash;
    hash.update_prefixed("mime");
    if (!hash_mime_body(hash, boundary, body, nested_levels)) return std::nullopt;
    return hash.finish();
}

std::string_view MultipartPart::name() const {
    for (const auto& parameter : disposition) {
        if (parameter.name == "name") return parameter.value;
    }
    return {};
}

MultipartReader::MultipartReader(std::string_view boundary, std::string_view body) {
    if (!is_boundary(boundary)) return;
    delimiter_.append(line_end).append("--").append(boundary);
    const auto first_line = std::string_view(delimiter_).substr(line_end.size());
    if (body.starts_with(first_line)) {
        rest_ = body.substr(first_line.size());
        valid_ = true;
        return;
    }
    const auto preamble_end = find_substring(body, delimiter_);
    if (preamble_end == std::string_view::npos) return;
    rest_ = body.substr(preamble_end + delimiter_.size());
    valid_ = true;
}

/// Consumes the rest of a delimiter line. Only white space (transport padding) may follow the delimiter, because
/// servers disagree on whether a line with other trailing text is a delimiter or data.
MultipartReader::PartStatus MultipartReader::take_delimiter_rest() {
    const bool is_closing = rest_.starts_with("--");
    if (is_closing) rest_.remove_prefix(2);
    base::skip_ows(rest_);
    const bool at_line_end = rest_.starts_with(line_end);
    if (is_closing) return rest_.empty() || at_line_end ? PartStatus::end : PartStatus::malformed;
    if (!at_line_end) return PartStatus::malformed;
    rest_.remove_prefix(line_end.size());
    return PartStatus::part;
}

MultipartReader::PartStatus MultipartReader::next(MultipartPart& part) {
    if (!valid_) return PartStatus::malformed;
    valid_ = false;
    if (const auto status = take_delimiter_rest(); status != PartStatus::part) return status;
    if (++parts_ > max_parts || !take_headers(part)) return PartStatus::malformed;
    // Reject a boundary that directly follows a part's headers. Some parsers treat it as a delimiter and others as
    // data, so the proxy and the upstream could see different form fields.
    if (rest_.starts_with(std::string_view(delimiter_).substr(line_end.size()))) return PartStatus::malformed;
    const auto end = find_substring(rest_, delimiter_);
    if (end == std::string_view::npos) return PartStatus::malformed;
    part.content = rest_.substr(0, end);
    rest_.remove_prefix(end + delimiter_.size());
    valid_ = true;
    return PartStatus::part;
}

bool MultipartReader::take_headers(MultipartPart& part) {
    part.disposition.clear();
    part.headers.clear();
    const auto head = rest_.substr(0, max_header_bytes);
    for (std::size_t offset = 0; !rest_.starts_with(line_end);) {
        const auto end = head.find(line_end, offset);
        if (end == std::string_view::npos || part.headers.size() == max_header_lines) return false;
        if (!take_header(head.substr(offset, end - offset), part)) return false;
        rest_.remove_prefix(end - offset + line_end.size());
        offset = end + line_end.size();
    }
    rest_.remove_prefix(line_end.size());
    return !part.disposition.empty();
}

bool MultipartReader::take_header(std::string_view line, MultipartPart& part) const {
    const auto colon = line.find(':');
    if (colon == std::string_view::npos || !base::is_token(line.substr(0, colon)) ||
        std::ranges::any_of(line, base::is_invalid_in_field))
        return false;
    const auto value = base::trim_ows(line.substr(colon + 1));
    auto name = base::to_lower(line.substr(0, colon));
    if (name != "content-disposition") {
        part.headers.emplace_back(std::move(name), value);
        return true;
    }
    auto disposition = parse_parameters(value);
    if (!part.disposition.empty() || !disposition || disposition->value != "form-data") return false;
    if (disposition->find("name") == nullptr || disposition->find("name*") != nullptr) return false;
    for (auto& parameter : disposition->parameters) {
        if (parameter.name == "name" || parameter.name == "filename") parameter.value = decode_name(parameter.value);
    }
    part.disposition = std::move(disposition->parameters);
    return true;
}

}  // namespace oncegate::http
