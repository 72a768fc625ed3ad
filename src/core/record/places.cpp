#include "core/record/places.hpp"

#include <algorithm>

#include "core/credentials/binding.hpp"
#include "core/delivery/retry_schedule.hpp"
#include "core/record/decide.hpp"
#include "core/record/guard.hpp"
#include "core/record/redirect.hpp"

namespace oncegate::core {

namespace {

std::vector<RecordPlace> places_in_scope(const Policy& policy, const std::vector<ScopeValue>& scope,
                                         std::string_view key, KeyClass key_class) {
    const bool may_change = caller_may_change(policy, scope);
    const RecordPlace own{.id = make_record_id(scope, key), .needs_guard = may_change};
    const auto scope_of_all = key_class == KeyClass::guessable ? std::nullopt : shared_scope(policy, scope);
    if (!scope_of_all) return {own};

    RecordPlace shared{.id = make_record_id(*scope_of_all, key), .owner = ScopePrefix()};
    std::copy_n(own.id.begin(), sizeof(ScopePrefix), shared.owner->begin());
    // The class of a key depends on the request, so a retry that was changed can have another class. If it can also
    // have the same guard, it needs that guard here, because it may have a new token too.
    shared.needs_guard = may_change && (key_class == KeyClass::ambiguous || key_class == KeyClass::exposed ||
                                        !compares_whole_request(guard_rule(policy)));
    // Other callers can use an exposed key too, and their records must not block this one.
    shared.admits_others = key_class != KeyClass::exposed;
    if (key_class == KeyClass::exposed) return {shared, own};
    if (key_class != KeyClass::random || !compares_whole_request(policy.fingerprint)) return {own, shared};
    if (!receives_events(policy)) shared.exposed_id = own.id;
    return {shared};
}

}  // namespace

std::vector<RecordPlace> record_places(const Policy& policy, const std::vector<ScopeValue>& scope,
                                       const std::optional<std::vector<ScopeValue>>& canonical, std::string_view key,
                                       KeyClass key_class) {
    // A record under the request's own spelling takes precedence, because routes with `match.exact` write such records.
    auto places = places_in_scope(policy, scope, key, key_class);
    if (!canonical) return places;
    for (const auto& place : places_in_scope(policy, *canonical, key, key_class))
        places.emplace_back(place).is_canonical = true;
    return places;
}

bool ends_search(const Policy& policy, const RecordPlace& place, const Record& record) {
    return occupies_key(policy, record) && (place.admits_others || place.owner == record_owner(record));
}

bool prevents_claim(const Policy& policy, const Record& record) {
    // The request may be following the redirect to a target that does not expose the key.
    return occupies_key(policy, record) && !is_kept_redirect(policy, record);
}

}  // namespace oncegate::core
