#include "http/routing/upgrade.hpp"

#include <algorithm>
#include <array>

#include "http/field_list.hpp"
#include "http/routing/connection_options.hpp"

namespace oncegate::http {

namespace {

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
