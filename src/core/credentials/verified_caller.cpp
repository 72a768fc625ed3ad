#include "core/credentials/verified_caller.hpp"

#include <algorithm>
#include <map>

#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"

namespace oncegate::core {

Result<std::optional<CallerDigest>, Error> caller_digest(const Policy& policy, const ScopeSource& source,
                                                         std::string_view salt) {
    const auto& parts = policy.credentials.verified_by;
    auto values = read_scope(parts, source);
    if (!values) return std::move(values).error();
    // Neither the order of the list nor the case of a header's name may change the digest.
    std::map<std::string, std::string_view> present;
    bool names_caller = false;
    for (std::size_t index = 0; index < parts.size(); ++index) {
        const auto& [name, value] = (*values)[index];
        if (!value) continue;
        present.emplace(parts[index].kind == ScopePart::Kind::auth ? base::to_lower(name) : name, *value);
        names_caller = names_caller || is_verified_part(parts[index]);
    }
    if (!names_caller) return std::optional<CallerDigest>();

    // After a change of this input, a retry with a new token would receive 409 instead of its replay.
    base::Sha256 hash;
    hash.update_prefixed("oncegate caller 1");
    hash.update_prefixed(salt);
    for (const auto& [name, value] : present) {
        hash.update_prefixed(name);
        hash.update_prefixed(value);
    }
    return std::optional(shortened(hash.finish()));
}

CallerDigest identity_setting(const CredentialRule& rule, std::vector<std::string> sources) {
    for (const auto& part : rule.verified_by) {
        const auto name = scope_part_name(part);
        sources.push_back(part.kind == ScopePart::Kind::auth ? base::to_lower(name) : name);
    }
    std::ranges::sort(sources);
    if (rule.lookup) {
        sources.push_back("get " + rule.lookup->get);
        sources.insert(sources.end(), rule.lookup->id.begin(), rule.lookup->id.end());
    }
    base::Sha256 hash;
    hash.update_prefixed("oncegate identity setting 1");
    for (const auto& source : sources) hash.update_prefixed(source);
    return shortened(hash.finish());
}

CallerDigest shortened(const base::Digest& digest) {
    CallerDigest result{};
    std::copy_n(digest.begin(), result.size(), result.begin());
    return result;
}

}  // namespace oncegate::core
