#include "http/form/multipart.hpp"

#include <algorithm>
#include <cstring>

#include "base/text/ascii.hpp"

namespace oncegate::http {

namespace {

constexpr std::string_view line_end = "\r\n";
constexpr std::size_t header_lines_max = 32;
constexpr std::size_t header_bytes_max = 16U << 10;
constexpr std::size_t parts_max = 1'000;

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
        return base::is_alpha(c) || base::is_digit(c) ||
               std::string_view("'()+_,-./:=? ").find(c) != std::string_view::npos;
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

bool has_invalid_field_byte(std::string_view text) {
    return std::any_of(text.begin(), text.end(), [](char c) {
        const auto byte = static_cast<unsigned char>(c);
        return (byte < 0x20 && c != '\t') || byte == 0x7F;
    });
}

}  // namespace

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
MultipartReader::Line MultipartReader::take_delimiter_rest() {
    const bool is_closing = rest_.starts_with("--");
    if (is_closing) rest_.remove_prefix(2);
    while (rest_.starts_with(' ') || rest_.starts_with('\t')) rest_.remove_prefix(1);
    const bool at_line_end = rest_.starts_with(line_end);
    if (is_closing) return rest_.empty() || at_line_end ? Line::close : Line::malformed;
    if (!at_line_end) return Line::malformed;
    rest_.remove_prefix(line_end.size());
    return Line::another_part;
}

MultipartReader::PartStatus MultipartReader::next(MultipartPart& part) {
    if (!valid_) return PartStatus::malformed;
    valid_ = false;
    switch (take_delimiter_rest()) {
        case Line::close: return PartStatus::end;
        case Line::malformed: return PartStatus::malformed;
        case Line::another_part: break;
    }
    if (++parts_ > parts_max || !take_headers(part)) return PartStatus::malformed;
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
    const auto head = rest_.substr(0, header_bytes_max);
    for (std::size_t offset = 0; !rest_.starts_with(line_end);) {
        const auto end = head.find(line_end, offset);
        if (end == std::string_view::npos || part.headers.size() == header_lines_max) return false;
        if (!take_header(head.substr(offset, end - offset), part)) return false;
        rest_.remove_prefix(end - offset + line_end.size());
        offset = end + line_end.size();
    }
    rest_.remove_prefix(line_end.size());
    return !part.disposition.empty();
}

bool MultipartReader::take_header(std::string_view line, MultipartPart& part) const {
    const auto colon = line.find(':');
    if (colon == std::string_view::npos || !base::is_token(line.substr(0, colon)) || has_invalid_field_byte(line))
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
