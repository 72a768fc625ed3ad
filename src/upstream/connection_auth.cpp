#include "upstream/connection_auth.hpp"

#include <algorithm>
#include <array>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "http/field_values.hpp"

namespace oncegate::upstream {

namespace {

/// Windows servers also accept the mechanisms of Negotiate under the last three names.
constexpr auto connection_schemes =
    std::to_array<std::string_view>({"NTLM", "Negotiate", "Nego2", "Kerberos", "CredSSP"});

ConnectionAuth classify_credentials(std::string_view credentials) {
    // A prefix is enough, because some servers do not require a space after the scheme.
    const auto* scheme = std::ranges::find_if(connection_schemes, [credentials](std::string_view name) {
        return base::iequals(credentials.substr(0, name.size()), name);
    });
    if (scheme == connection_schemes.end()) return ConnectionAuth::none;
    if (*scheme == "NTLM") return ConnectionAuth::ntlm;
    const auto token = base::decode_base64(base::trim_ows(credentials.substr(scheme->size())));
    return token && token->contains("NTLMSSP") ? ConnectionAuth::ntlm : ConnectionAuth::other;
}

}  // namespace

ConnectionAuth connection_auth(const http::Fields& request) {
    auto result = ConnectionAuth::none;
    if (!request.contains("Authorization")) return result;
    for (const auto [name, value] : request) {
        if (!base::iequals(name, "Authorization")) continue;
        // A proxy in front may have joined several lines with commas.
        http::for_each_element(value, [&](std::string_view credentials) {
            if (result == ConnectionAuth::none) result = classify_credentials(credentials);
        });
    }
    return result;
}

}  // namespace oncegate::upstream
