#include "http/routing/forwarded.hpp"

#include "base/text/ascii.hpp"
#include "http/field_parameters.hpp"

namespace oncegate::http {

namespace {

/// Consumes one element of a Forwarded header, such as `for=192.0.2.7;proto=https`, from `rest`. Returns false if the
/// element is malformed, or if its `for` or `proto` parameter is empty or repeated.
bool take_element(std::string_view& rest, ForwardedElement& element) {
    do {
        base::skip_ows(rest);
        const auto name = base::take_while(rest, base::is_tchar);
        if (name.empty()) continue;
        if (!base::consume(rest, '=')) return false;
        const auto token = base::take_while(rest, base::is_tchar);
        auto value = token.empty() ? take_quoted_string(rest) : std::string(token);
        if (!value) return false;
        base::skip_ows(rest);
        if (base::iequals(name, "host")) element.host.append(element.host.empty() ? "" : ",").append(*value);
        if (!base::iequals(name, "for") && !base::iequals(name, "proto")) continue;
        auto& member = base::iequals(name, "for") ? element.node : element.proto;
        if (!member.empty() || value->empty()) return false;
        member = std::move(*value);
    } while (base::consume(rest, ';'));
    return true;
}

/// Appends a parameter value, quoting it unless it is a token (RFC 7239, sections 4 and 6).
void append_value(std::string& text, std::string_view value) {
    if (base::is_token(value)) {
        text += value;
        return;
    }
    text += '"';
    for (const char c : value) {
        if (c == '"' || c == '\\') text += '\\';
        text += c;
    }
    text += '"';
}

}  // namespace

std::optional<std::vector<ForwardedElement>> parse_forwarded(const Fields& fields) {
    std::vector<ForwardedElement> elements;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Forwarded")) continue;
        for (auto rest = base::trim_ows(field.value); !rest.empty(); base::skip_ows(rest)) {
            if (base::consume(rest, ',')) continue;  // Empty elements are allowed (RFC 9110, section 5.6.1).
            if (!take_element(rest, elements.emplace_back())) return std::nullopt;
            if (!rest.empty() && !base::consume(rest, ',')) return std::nullopt;
        }
    }
    return elements;
}

void append_forwarded(std::string& text, std::string_view address, std::string_view host, std::string_view scheme) {
    text += "for=";
    if (address.empty()) {
        text += "unknown";
    } else if (address.find(':') != std::string_view::npos) {
        text.append("\"[").append(address).append("]\"");
    } else {
        append_value(text, address);
    }
    if (!host.empty()) {
        text += ";host=";
        append_value(text, host);
    }
    text.append(";proto=").append(scheme);
}

}  // namespace oncegate::http
