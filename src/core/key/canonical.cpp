#include "core/key/canonical.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <vector>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "http/content_coding.hpp"
#include "http/field_values.hpp"
#include "http/form/form.hpp"
#include "http/form/multipart.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

// Preconditions such as If-Match are not listed. They decide whether an operation runs, not what it does, and a client
// that reloads the resource before it retries sends a new value.
constexpr auto operation_header_names = std::to_array<std::string_view>(
    {"X-HTTP-Method-Override", "X-HTTP-Method", "X-Method-Override", "X-Amz-Target", "SOAPAction", "Content-Range",
     "Upload-Offset", "Destination", "Depth", "Overwrite", "X-Amz-Copy-Source", "Stripe-Account", "Stripe-Context"});

/// Decodes all percent escapes except those of `delimiters`, and replaces a literal '+' with `plus`.
std::string canonical_escapes(std::string_view text, std::string_view delimiters, char plus) {
    std::string out;
    out.reserve(text.size());
    for (std::size_t i = 0; i < text.size(); ++i) {
        if (text[i] != '%') {
            out.push_back(text[i] == '+' ? plus : text[i]);
            continue;
        }
        const int byte = base::hex_byte(text.substr(i + 1));
        if (byte < 0) return std::string(text);
        if (!delimiters.contains(static_cast<char>(byte))) {
            out.push_back(static_cast<char>(byte));
        } else {
            out.append(fmt::format("%{:02X}", byte));
        }
        i += 2;
    }
    return out;
}

bool is_json_type(std::string_view type) { return type == "application/json" || type.ends_with("+json"); }

/// Returns true for JSON (RFC 8259, section 11) and URL-encoded forms (WHATWG URL, section 5).
bool implies_utf8(std::string_view type) { return is_json_type(type) || type == http::urlencoded_type; }

/// Returns the Content-Type of a form or multipart body, or an empty view for any other body.
std::string_view form_content_type(const http::Fields& fields) {
    const auto type = fields.find("Content-Type").value_or("");
    const auto starts_with = [&](std::string_view text) { return base::iequals(type.substr(0, text.size()), text); };
    return starts_with("multipart/") || starts_with(http::urlencoded_type) ? type : std::string_view();
}

base::Digest raw_digest(const BodyView& body) {
    if (body.digest) return *body.digest;
    base::Sha256 hash;
    hash.update(body.bytes);
    return hash.finish();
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

std::string canonical_host(const http::RequestHead& head) {
    const auto host = http::extract_host(http::effective_host(head));
    const bool is_address = host.starts_with('[') || host.find_first_not_of("0123456789.") == std::string_view::npos;
    return is_address || !host.contains('.') ? std::string() : base::to_lower(host);
}

std::string canonical_path(std::string_view path) { return canonical_escapes(path, "%:/?#[]@!$&'()*+,;=\\", '+'); }

std::string canonical_query(std::string_view query) { return canonical_escapes(query, "%#&+,;=", ' '); }

std::string canonical_content_type(std::string_view content_type) {
    auto type = http::parse_parameters(content_type);
    if (!type) return std::string(content_type);
    std::ranges::sort(type->parameters, {}, &http::FieldParameter::name);
    std::string parameters;
    for (auto& parameter : type->parameters) {
        if (parameter.name == "boundary" && type->value.starts_with("multipart/")) continue;
        if (parameter.name == "charset") {
            parameter.value = base::to_lower(parameter.value);
            if (parameter.value == "utf8") parameter.value = "utf-8";
            if (parameter.value == "utf-8" && implies_utf8(type->value)) continue;
        }
        parameters.append("; ").append(parameter.name).append("=\"");
        for (const char c : parameter.value) parameters.append(c == '"' || c == '\\' ? "\\" : "").push_back(c);
        parameters.push_back('"');
    }
    return std::move(type->value) + parameters;
}

bool declares_utf8_json(const http::Fields& fields) {
    const auto value = fields.find("Content-Type").value_or("");
    if (value == "application/json") return true;  // The most common case needs no parsing.
    const auto type = http::parse_parameters(value);
    // In gRPC, the suffix describes the messages inside a binary framing.
    if (!type || !is_json_type(type->value) || type->value.starts_with("application/grpc")) return false;
    return std::ranges::all_of(type->parameters, [](const http::FieldParameter& parameter) {
        return parameter.name != "charset" || base::iequals(parameter.value, "utf-8") ||
               base::iequals(parameter.value, "utf8");
    });
}

std::string operation_headers(const http::Fields& fields) {
    std::vector<http::FieldView> found;
    for (const auto field : fields) {
        if (is_operation_header(field.name)) found.push_back(field);
    }
    std::string lines;
    for (const auto name : operation_header_names) {
        for (const auto& field : found) {
            if (!base::cgi_name_equals(field.name, name)) continue;
            lines.append(lines.empty() ? "" : "\n").append(name).append(": ").append(field.value);
        }
    }
    return lines;
}

bool is_operation_header(std::string_view name) {
    // Stored fingerprints cover only the spellings with hyphens and underscores.
    return resembles_operation_header(name) && !base::has_separator_except(name, "-_");
}

bool resembles_operation_header(std::string_view name) {
    return std::ranges::any_of(operation_header_names,
                               [&](std::string_view listed) { return base::cgi_name_equals(name, listed); });
}

bool has_encoded_content(const http::Fields& fields) {
    return !form_content_type(fields).empty() || !http::content_coding(fields).empty();
}

base::Digest exact_digest(const http::Fields& fields, const BodyView& body) {
    return unparsed_digest(http::content_coding(fields), form_content_type(fields), raw_digest(body));
}

base::Digest content_digest(const http::Fields& fields, const BodyView& body) {
    const auto coding = http::content_coding(fields);
    const auto form_type = form_content_type(fields);
    if (coding.empty()) return uncompressed_digest(form_type, body.bytes, raw_digest(body));

    std::string buffer;
    const auto content = http::readable_content(fields, body.bytes, buffer);
    if (!content) return exact_digest(fields, body);
    base::Sha256 hash;
    hash.update(*content);
    return uncompressed_digest(form_type, form_type.empty() ? "" : *content, hash.finish());
}

}  // namespace oncegate::core
