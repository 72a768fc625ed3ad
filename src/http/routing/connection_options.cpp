#include "http/routing/connection_options.hpp"

#include <algorithm>
#include <array>

#include "http/field_values.hpp"
#include "http/known_fields.hpp"

namespace oncegate::http {

namespace {

bool less_ignoring_case(std::string_view a, std::string_view b) {
    return std::lexicographical_compare(a.begin(), a.end(), b.begin(), b.end(),
                                        [](char x, char y) { return base::lower(x) < base::lower(y); });
}

/// Returns the name from `protocol-name [ "/" protocol-version ]`, or an empty view if `element` is malformed.
std::string_view protocol_name(std::string_view element) {
    const auto slash = element.find('/');
    const auto name = element.substr(0, slash);
    const bool valid =
        base::is_token(name) && (slash == std::string_view::npos || base::is_token(element.substr(slash + 1)));
    return valid ? name : std::string_view();
}

bool can_carry_http(std::string_view name) {
    static constexpr std::array<std::string_view, 5> names{"h2c", "h2", "h3", "HTTP", "TLS"};
    return std::any_of(names.begin(), names.end(),
                       [name](std::string_view other) { return base::iequals(name, other); });
}

/// Calls `visit` for each protocol in the Upgrade header. Returns false if any of them is malformed.
template <class Visit>
bool for_each_protocol(const Fields& fields, Visit visit) {
    bool valid = true;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Upgrade")) continue;
        for_each_element(field.value, [&](std::string_view element) {
            if (element.empty()) return;
            if (protocol_name(element).empty()) valid = false;
            visit(element);
        });
    }
    return valid;
}

}  // namespace

ConnectionOptions::ConnectionOptions(const Fields& fields) {
    if (!fields.contains("Connection")) return;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Connection")) continue;
        for_each_element(field.value, [this](std::string_view option) {
            const auto known = known_field(option);
            if (known.id == FieldId::upgrade) upgrade_ = true;
            // Ignore a name in the Connection header if its handling is fixed: the proxy always removes `hop_by_hop`
            // headers and always forwards `end_to_end` headers.
            const bool ignored = known.is(FieldTrait::hop_by_hop | FieldTrait::end_to_end);
            if (!option.empty() && !ignored) nominated_.push_back(option);
        });
    }
    std::sort(nominated_.begin(), nominated_.end(), less_ignoring_case);
}

bool ConnectionOptions::is_listed(std::string_view name) const {
    const auto it = std::lower_bound(nominated_.begin(), nominated_.end(), name, less_ignoring_case);
    return it != nominated_.end() && base::iequals(*it, name);
}

bool is_nominated(const Fields& fields, std::string_view name) {
    bool is_listed = false;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Connection")) continue;
        for_each_element(field.value, [&](auto option) { is_listed = is_listed || base::iequals(option, name); });
    }
    return is_listed && !known_field(name).is(FieldTrait::hop_by_hop | FieldTrait::end_to_end);
}

std::string tunnel_protocols(const Fields& fields) {
    std::string protocols;
    const bool valid = for_each_protocol(fields, [&](std::string_view protocol) {
        if (can_carry_http(protocol_name(protocol))) return;
        if (!protocols.empty()) protocols += ", ";
        protocols += protocol;
    });
    return valid ? protocols : std::string();
}

bool wants_upgrade(const RequestHead& head) {
    return head.version == HttpVersion::http11 && head.fields.contains("Upgrade") &&
           ConnectionOptions(head.fields).upgrade() && !tunnel_protocols(head.fields).empty();
}

bool is_valid_upgrade_response(const RequestHead& sent, const ResponseHead& received) {
    if (received.status != 101) return false;
    std::size_t total = 0;
    std::size_t matches = 0;
    const bool valid = for_each_protocol(received.fields, [&](std::string_view selected) {
        ++total;
        bool found = false;
        for_each_protocol(sent.fields,
                          [&](std::string_view offered) { found = found || base::iequals(offered, selected); });
        if (found) ++matches;
    });
    return valid && total > 0 && matches == total;
}

}  // namespace oncegate::http
