#include "core/credentials/binding.hpp"

#include <algorithm>
#include <array>
#include <set>
#include <span>

#include "base/crypto/hash.hpp"
#include "base/enum_names.hpp"
#include "base/text/ascii.hpp"
#include "core/credentials/mesh_identity.hpp"
#include "core/credentials/supplement.hpp"
#include "http/cookie.hpp"

namespace oncegate::core {

namespace {

// A binding starts with the CredentialSet and flags in one byte. With `owner_flag`, a ScopePrefix follows, and with
// `workload_flag`, a workload_digest(). Each value then consists of its kind and `long_flag` in one byte, the length of
// its name, the name and the digest.
//
// The selected values come first. The supplement follows: an entry with the name `supplement_start`, and then its
// values. In place of a digest, that entry has the SupplementRule in one byte and a combined_digest(). Version 1.4.0
// writes no supplement, and skips its entries as it does any value that it does not select.
constexpr char owner_flag = 0x10;
constexpr char workload_flag = 0x20;
constexpr char long_workload_flag = 0x40;
constexpr char long_flag = 0x10;
constexpr std::size_t max_bound_values = 64;
constexpr std::size_t max_bound_name_bytes = 64;
constexpr std::size_t value_digest_bytes = 16;
constexpr char signatures_flag = 0x01;
constexpr char unknown_values_flag = 0x02;
constexpr char added_names_flag = 0x04;

/// A value of this size has `long_flag`. A response that replaces it with a short one, as in "jwt=loggedout", deletes
/// it.
constexpr std::size_t min_long_value_bytes = 24;

const CredentialName forwarded_certificate{CredentialKind::header, "x-forwarded-client-cert"};
/// The label under which a workload's identity is hashed. Stored digests and operation IDs depend on it.
const CredentialName workload_label{CredentialKind::header, "spiffe-client-ip"};
/// No header has an empty name.
const CredentialName supplement_start{CredentialKind::header, ""};
/// The last entry of a supplement can hold an identity_setting() under this name. No value is stored under it, and
/// version 1.5.0 takes it for a query parameter that may vary.
const CredentialName setting_entry{CredentialKind::query, std::string(1, '\0')};
/// The result of combined_digest() without values.
constexpr std::string_view none_combined{"\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0", value_digest_bytes - 1};

bool is_storable_name(std::string_view name) {
    return name.size() <= max_bound_name_bytes && !name.contains('\0') && name != combined_credentials;
}

/// Limits the size of a record by combining the values that have a long name or come last.
void combine_unstorable(CredentialValues& values) {
    std::size_t count = 0;
    for (auto item = values.begin(); item != values.end();) {
        const auto& [kind, name] = item->first;
        if (name == combined_credentials || (is_storable_name(name) && ++count <= max_bound_values)) {
            ++item;
            continue;
        }
        auto& combined = values[{kind, std::string(combined_credentials)}];
        for (const auto& value : item->second) combined.insert(combined.end(), {name, value});
        item = values.erase(item);
    }
}

std::string value_digest(std::string_view key, std::string_view name, std::span<const std::string> values) {
    base::Sha256 hash;
    hash.update_prefixed(key);
    hash.update_prefixed(name);
    for (const auto& value : values) hash.update_prefixed(value);
    const auto digest = hash.finish();
    return {digest.begin(), digest.begin() + value_digest_bytes};
}

/// Hashes the identity that all instances of a workload share in the values of X-Forwarded-Client-Cert.
std::string workload_digest(std::string_view key, std::span<const std::string> values) {
    return value_digest(key, workload_label.second, mesh_identity(values));
}

/// Hashes the values of a supplement that a binding cannot store by name.
std::string combined_digest(std::string_view key, const CredentialValues& combined) {
    if (combined.empty()) return std::string(none_combined);
    std::vector<std::string> digests;
    for (const auto& [name, values] : combined)
        digests.push_back(static_cast<char>(name.first) + value_digest(key, name.second, values));
    return value_digest(key, combined_credentials, digests).substr(0, none_combined.size());
}

struct CredentialBinding {
    CredentialSet set = CredentialSet::all;
    std::string_view owner;
    std::string_view workload;
    std::map<CredentialName, std::string_view> digests;
    std::set<CredentialName> long_values;
    std::optional<SupplementRule> supplement;  ///< Absent in a record of version 1.4.0 or earlier.
    std::string_view combined = none_combined;
};

/// Returns the part of a binding that precedes its supplement.
std::string_view selected_part(std::string_view binding) {
    if (binding.empty()) return binding;
    std::size_t end = 1;
    if ((binding[0] & owner_flag) != 0) end += sizeof(ScopePrefix);
    if ((binding[0] & workload_flag) != 0) end += value_digest_bytes;
    // Only `supplement_start` begins with two zero bytes.
    while (end + 1 < binding.size() && (binding[end] != 0 || binding[end + 1] != 0))
        end += 2U + static_cast<std::uint8_t>(binding[end + 1]) + value_digest_bytes;
    return binding.substr(0, end);
}

/// The result refers to `bytes`. Returns nullopt if they are corrupt.
std::optional<CredentialBinding> parse_binding(std::string_view bytes) {
    bool is_complete = true;
    const auto take = [&](std::size_t count) {
        is_complete = is_complete && count <= bytes.size();
        const auto taken = bytes.substr(0, count);
        bytes.remove_prefix(taken.size());
        return taken;
    };
    const auto take_byte = [&] {
        const auto taken = take(1);
        return static_cast<std::uint8_t>(taken.empty() ? 0 : taken.front());
    };
    CredentialBinding binding;
    const auto first = take_byte();
    binding.set = static_cast<CredentialSet>(first & ~(owner_flag | workload_flag | long_workload_flag));
    if ((first & owner_flag) != 0) binding.owner = take(sizeof(ScopePrefix));
    if ((first & workload_flag) != 0) binding.workload = take(value_digest_bytes);
    while (!bytes.empty()) {
        const auto flags = take_byte();
        const auto kind = static_cast<CredentialKind>(flags & ~long_flag);
        if (kind > CredentialKind::client_cert) return std::nullopt;
        const auto name = take(take_byte());
        const auto digest = take(value_digest_bytes);
        if (flags == 0 && name.empty() && is_complete) {
            binding.supplement = {(digest[0] & signatures_flag) != 0, (digest[0] & unknown_values_flag) != 0,
                                  (digest[0] & added_names_flag) != 0};
            binding.combined = digest.substr(1);
            continue;
        }
        if (kind == setting_entry.first && name == setting_entry.second) continue;
        binding.digests.emplace(CredentialName(kind, name), digest);
        if ((flags & long_flag) != 0) binding.long_values.emplace(kind, name);
    }
    if (!is_complete || binding.set > CredentialSet::all) return std::nullopt;
    return binding;
}

bool is_long(std::span<const std::string> values) {
    return !values.empty() && values[0].size() >= min_long_value_bytes;
}

void append_bound_value(std::string& out, const CredentialName& name, bool has_long_flag, std::string_view digest) {
    const int flags = static_cast<int>(name.first) | (has_long_flag ? long_flag : 0);
    out.append({static_cast<char>(flags), static_cast<char>(name.second.size())});
    out.append(name.second).append(digest);
}

/// Appends the supplement to a binding that has `count` values.
void append_supplement(std::string& out, std::size_t count, std::string_view key, SupplementRule rule,
                       CredentialValues values) {
    std::string entries;
    std::erase_if(values, [&](const auto& item) {
        if (!is_storable_name(item.first.second) || ++count > max_bound_values) return false;
        append_bound_value(entries, item.first, is_long(item.second),
                           value_digest(key, item.first.second, item.second));
        return true;
    });
    const int flags = (rule.compares_signatures ? signatures_flag : 0) |
                      (rule.compares_unknown ? unknown_values_flag : 0) | (rule.has_added_names ? added_names_flag : 0);
    append_bound_value(out, supplement_start, false, static_cast<char>(flags) + combined_digest(key, values));
    out.append(entries);
}

/// Returns the form in which an operation ID hashes the selected_part() of a binding. It has the workload's identity
/// among the sorted values.
std::string operation_input(std::string_view binding) {
    auto bound = !binding.empty() && (binding[0] & workload_flag) != 0 ? parse_binding(binding) : std::nullopt;
    if (!bound) return std::string(binding);
    bound->digests.emplace(workload_label, bound->workload);
    if ((binding[0] & long_workload_flag) != 0) bound->long_values.insert(workload_label);
    std::string out(1, static_cast<char>(binding[0] & ~(workload_flag | long_workload_flag)));
    out.append(bound->owner);
    for (const auto& [name, digest] : bound->digests)
        append_bound_value(out, name, bound->long_values.contains(name), digest);
    return out;
}

/// Returns the cookies that the response of `record`, whose binding is `bound`, has set and not deleted. The result
/// refers to that response.
std::vector<http::SetCookie> recorded_cookies(const Record& record, const CredentialBinding& bound,
                                              std::int64_t now_seconds) {
    if (!record.response) return {};
    auto cookies = http::read_set_cookies(record.response->fields, now_seconds);
    std::erase_if(cookies, [&](const http::SetCookie& cookie) {
        return cookie.deletes || (cookie.value.size() < min_secret_bytes &&
                                  bound.long_values.contains({CredentialKind::cookie, std::string(cookie.name)}));
    });
    return cookies;
}

std::string printable_name(const CredentialName& credential) {
    auto text = std::string(base::name_of(credential.first));
    if (credential.first != CredentialKind::client_cert) text.append(":").append(credential.second);
    std::ranges::replace_if(text, [](char c) { return c <= ' ' || c > '~'; }, '?');
    return text;
}

/// Compares the values of a request with those that a record is bound to.
class CredentialComparison {
 public:
    CredentialComparison(const CredentialSource& source, const CredentialFilter& filter, const CredentialBinding& bound,
                         std::vector<http::SetCookie> set_cookies)
        : source_(source), filter_(filter), bound_(bound), set_cookies_(std::move(set_cookies)) {}

    /// Returns the name of a value that is different, additional or missing. A header that affects the response is
    /// returned only if the caller is the same, because the client's error names such a header.
    std::optional<CredentialName> find_difference(CallerProof proof) const {
        auto presented = read_credentials(source_, filter_);
        combine_unstorable(presented);
        if (bound_.supplement && !add_supplement(presented) &&
            (proof != CallerProof::verified || may_have_combined_tenant()))
            return CredentialName(CredentialKind::cookie, combined_credentials);

        std::optional<CredentialName> found;
        const auto is_final = [&](const CredentialName& name) {
            // The current settings decide, so that an addition to `credentials.ignore` repairs earlier records too.
            if (!is_compared(filter_, name)) return false;
            if (proof == CallerProof::same_user && name.first == CredentialKind::header &&
                name.second == "authorization")
                return false;
            if (proof == CallerProof::verified && !use_of(filter_, name.first, name.second).binds_verified_caller)
                return false;
            found = name;
            return !affects_response(known_traits(filter_, name.first, name.second).role);
        };
        for (const auto& [name, values] : presented) {
            if (!has_original_value(name, values) && !has_new_value(name, values) && is_final(name)) return found;
        }
        for (const auto& [name, digest] : bound_.digests) {
            if (!presented.contains(name) && is_final(name)) return found;
        }
        return found;
    }

 private:
    /// Returns true if the combined values of the supplement may include one such as X-Account-Id. While the binding
    /// has room, it combines only values without a storable name, which in practice are cookies.
    bool may_have_combined_tenant() const {
        return bound_.digests.size() >= max_bound_values ||
               use_of(filter_, CredentialKind::cookie, combined_credentials).binds_verified_caller;
    }

    /// Adds the values of the supplement that are compared by name. Returns false if the combined ones differ.
    bool add_supplement(CredentialValues& presented) const {
        const bool has_combined = bound_.combined != none_combined;
        const bool is_full = bound_.digests.size() >= max_bound_values;
        CredentialValues combined;
        for (auto& [name, values] : read_supplement(source_, filter_)) {
            const bool is_storable = is_storable_name(name.second);
            const bool is_bound = is_storable && bound_.digests.contains(name);
            const bool is_combined = !is_bound && (!is_storable || (is_full && has_combined));
            const auto use = use_of(filter_, name.first, name.second);
            const bool may_be_added =
                bound_.supplement->compares_unknown && (!use.in_supplement || use.compared == Compared::if_sent_first);
            if (is_bound || !may_be_added || (is_combined && has_combined))
                (is_combined ? combined : presented).emplace(name, std::move(values));
        }
        return base::equal_in_constant_time(bound_.combined, combined_digest(source_.key, combined));
    }

    bool has_original_value(const CredentialName& name, std::span<const std::string> values) const {
        const auto found = bound_.digests.find(name);
        if (found == bound_.digests.end()) return false;
        return base::equal_in_constant_time(found->second, value_digest(source_.key, name.second, values)) ||
               (name == forwarded_certificate &&
                base::equal_in_constant_time(bound_.workload, workload_digest(source_.key, values)));
    }

    bool has_new_value(const CredentialName& name, std::span<const std::string> values) const {
        return name.first == CredentialKind::cookie &&
               std::ranges::all_of(values, [&](const std::string& value) { return was_set(name, value); });
    }

    bool was_set(const CredentialName& name, std::string_view value) const {
        return std::ranges::any_of(set_cookies_, [&](const http::SetCookie& cookie) {
            return cookie.name == name.second && base::equal_in_constant_time(cookie.value, value);
        });
    }

    const CredentialSource& source_;
    const CredentialFilter& filter_;
    const CredentialBinding& bound_;
    std::vector<http::SetCookie> set_cookies_;
};

}  // namespace

std::string bind_credentials(const CredentialSource& source, CredentialSet set,
                             const std::optional<ScopePrefix>& owner) {
    return bind_credentials(source, read_credentials(source, binding_filter(source.policy, set)), set, owner);
}

std::string bind_credentials(const CredentialSource& source, CredentialValues credentials, CredentialSet set,
                             const std::optional<ScopePrefix>& owner) {
    const auto key = source.key;
    const auto rule = supplement_rule(source, set, credentials);
    std::string out(1, static_cast<char>(static_cast<char>(set) | (owner ? owner_flag : 0)));
    if (owner) out.append(owner->begin(), owner->end());
    combine_unstorable(credentials);
    if (const auto found = credentials.find(forwarded_certificate); found != credentials.end()) {
        out.front() |= workload_flag;
        if (is_long(mesh_identity(found->second))) out.front() |= long_workload_flag;
        out.append(workload_digest(key, found->second));
    }
    for (const auto& [name, values] : credentials)
        append_bound_value(out, name, is_long(values), value_digest(key, name.second, values));
    append_supplement(out, credentials.size(), key, rule,
                      read_supplement(source, binding_filter(source.policy, set, rule)));
    return out;
}

void bind_identity_setting(std::string& binding, const CallerDigest& setting) {
    append_bound_value(binding, setting_entry, false, {reinterpret_cast<const char*>(setting.data()), setting.size()});
}

bool has_identity_setting(const Record& record, const CallerDigest& setting) {
    std::string entry;
    bind_identity_setting(entry, setting);
    return record.fingerprint.credentials.ends_with(entry);
}

std::string compared_digests(const Policy& policy, std::string_view binding) {
    const auto bound = parse_binding(binding);
    if (!bound) return std::string(binding);
    auto out = std::string(bound->owner).append(bound->combined);
    const auto filter = binding_filter(policy, bound->set, bound->supplement);
    for (const auto& [name, digest] : bound->digests) {
        if (is_compared(filter, name)) out.append(name == forwarded_certificate ? bound->workload : digest);
    }
    return out;
}

void add_operation_id(const RecordId& id, Fingerprint& fingerprint) {
    // A change of this input would execute a retry again after its record was released or lost.
    base::Sha256 hash;
    hash.update_prefixed("oncegate operation 1");
    hash.update(id);
    hash.update_prefixed(fingerprint.spec);
    hash.update(fingerprint.digest);
    hash.update_prefixed(operation_input(selected_part(fingerprint.credentials)));
    const auto digest = hash.finish();
    std::copy_n(digest.begin(), sizeof(OperationId), fingerprint.operation.emplace().begin());
}

std::string operation_id(const Fingerprint& fingerprint) {
    return fingerprint.operation ? base::to_hex(*fingerprint.operation) : std::string();
}

std::optional<std::string> differing_credential(const CredentialSource& source, const Record& record,
                                                std::int64_t now_seconds, CallerProof proof) {
    const auto bound = parse_binding(record.fingerprint.credentials);
    if (!bound) return "unreadable record";
    // The fingerprint is compared with the record's settings, which may differ from the route's.
    const auto fingerprint = parse_fingerprint_spec(record.fingerprint.spec);
    const auto& rule = fingerprint ? *fingerprint : source.policy.fingerprint;
    const CredentialFilter filter{source.policy, bound->set, rule, true, bound->supplement};
    const CredentialComparison comparison(source, filter, *bound, recorded_cookies(record, *bound, now_seconds));
    const auto name = comparison.find_difference(proof);
    return name ? std::optional(printable_name(*name)) : std::nullopt;
}

bool has_same_caller(std::string_view key, const Record& earlier, const Record& later, std::int64_t now_seconds) {
    const auto before = parse_binding(earlier.fingerprint.credentials);
    const std::string_view binding = later.fingerprint.credentials;
    const auto after = parse_binding(before && before->supplement ? binding : selected_part(binding));
    if (!before || !after || before->set != after->set || before->combined != after->combined) return false;
    // The settings of a fingerprint decide which values its binding omits.
    if (earlier.fingerprint.spec != later.fingerprint.spec) return false;
    const auto cookies = recorded_cookies(earlier, *before, now_seconds);
    // Only one of the two records may have been bound to a name that a later release has added.
    const bool has_same_names = !before->supplement || !after->supplement ||
                                before->supplement->has_added_names == after->supplement->has_added_names;
    const auto is_kept = [&](const auto& item) { return after->digests.contains(item.first); };
    const auto is_known = [&](const auto& item) {
        if (!has_same_names && !before->digests.contains(item.first) &&
            traits_of(item.first.first, item.first.second).is_added)
            return true;
        const auto found = before->digests.find(item.first);
        if (found != before->digests.end() && base::equal_in_constant_time(found->second, item.second)) return true;
        return std::ranges::any_of(cookies, [&](const http::SetCookie& cookie) {
            const std::array values{std::string(cookie.value)};
            return item.first == CredentialName(CredentialKind::cookie, cookie.name) &&
                   base::equal_in_constant_time(item.second, value_digest(key, cookie.name, values));
        });
    };
    return std::ranges::all_of(before->digests, is_kept) && std::ranges::all_of(after->digests, is_known);
}

bool is_resolved_by_retry(const Record& record) {
    return (record.state == State::in_flight || record.state == State::unknown) && record.fingerprint.operation;
}

ScopePrefix record_owner(const Record& record) {
    ScopePrefix owner{};
    std::copy_n(record.id.begin(), owner.size(), owner.begin());
    if (const auto bound = parse_binding(record.fingerprint.credentials))
        std::ranges::copy(bound->owner, owner.begin());
    return owner;
}

}  // namespace oncegate::core
