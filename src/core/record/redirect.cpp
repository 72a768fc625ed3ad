#include "core/record/redirect.hpp"

#include <algorithm>

#include "core/key/canonical.hpp"
#include "core/record/scope.hpp"
#include "http/routing/location.hpp"
#include "http/routing/route_table.hpp"
#include "http/target.hpp"

namespace oncegate::core {

bool redirects_elsewhere(const Policy& policy, const http::RequestHead& request, const http::ResponseHead& response) {
    const auto location =
        response.status == 307 || response.status == 308 ? response.fields.find("Location") : std::nullopt;
    if (!location || policy.fingerprint.off) return false;
    const auto before = http::split_target(request.target);
    const std::vector hosts{std::string(http::target_authority(*location).value_or(""))};
    const auto target = http::local_target(*location, before.path, hosts);
    if (!target) return false;
    const auto after = http::split_target(*target);
    const auto with_slash = [](std::string_view path) { return http::normalise_path(std::string(path).append("/")); };
    const auto& compared = policy.fingerprint.include;
    return (has_kind(compared, FingerprintPart::Kind::path) && with_slash(before.path) != with_slash(after.path)) ||
           (has_kind(compared, FingerprintPart::Kind::query) &&
            canonical_query(before.query) != canonical_query(after.query));
}

bool is_kept_redirect(const Policy& policy, const Record& record) {
    const auto status = record.state == State::completed && record.response ? record.response->status : 0;
    return (status == 307 || status == 308) && policy.record.free_statuses.mentions(status);
}

RecordId redirect_id(RecordId id, const base::Digest& fingerprint) {
    base::Sha256 hash;
    hash.update_prefixed("redirect");
    hash.update(id);
    hash.update(fingerprint);
    constexpr auto prefix = sizeof(ScopePrefix);
    std::copy_n(hash.finish().begin(), id.size() - prefix, id.begin() + prefix);
    return id;
}

}  // namespace oncegate::core
