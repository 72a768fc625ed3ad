#pragma once
// Stores the credentials of a request in its record, and compares those of a retry with them. The stored form is called
// the binding; ARCHITECTURE.md has an example under "Callers".

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "core/credentials/selection.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

/// Returns the value for Fingerprint::credentials, which is at most 6 KiB long. It holds the name and a digest of each
/// value in `set` and in the supplement. The key is the salt: records do not contain it, so a reader of the database
/// must also guess the key to test a password. `owner` is the prefix of the request's own scope if the record is in a
/// shared_scope().
std::string bind_credentials(const CredentialSource& source, CredentialSet set,
                             const std::optional<ScopePrefix>& owner = std::nullopt);
/// The same for the credentials that read_caller() has already read.
std::string bind_credentials(const CredentialSource& source, CredentialValues credentials, CredentialSet set,
                             const std::optional<ScopePrefix>& owner);

/// Adds the identity_setting() of a route to the result of bind_credentials().
void bind_identity_setting(std::string& binding, const CallerDigest& setting);
bool has_identity_setting(const Record& record, const CallerDigest& setting);

/// Returns the digests in `binding` that are compared. Two requests with one key and equal results have the same
/// caller.
std::string compared_digests(const Policy& policy, std::string_view binding);

/// Sets `fingerprint.operation` for a request on a route with `receipts`. At the call, `fingerprint.credentials`
/// must hold the result of bind_credentials(). The ID selects a response that the upstream has saved, so it covers the
/// fingerprint and the selected credentials. It omits the supplement, whose rules can change between releases. It
/// depends on nothing in the store, so a retry gets the same ID after its record is lost.
void add_operation_id(const RecordId& id, Fingerprint& fingerprint);

/// Returns the operation ID as 32 hexadecimal digits, or an empty string if the record was created without receipts.
std::string operation_id(const Fingerprint& fingerprint);

/// What shows, apart from its credentials, that a request has the caller of a record.
enum class CallerProof : std::uint8_t {
    none,
    same_user,  ///< An identity lookup has named the same user for both, so Authorization may differ.
    verified,   ///< Both have the same caller_digest(), so only the values with NameUse::binds_verified_caller count.
};

/// Returns nullopt if the request may use `record`. Otherwise it returns the name of a value that differs, such as
/// "cookie:session", which is printable and is meant only for the operator.
///
/// A cookie also matches the value that the recorded response set, unless that value deletes the cookie or has expired
/// at the Unix time `now_seconds`.
std::optional<std::string> differing_credential(const CredentialSource& source, const Record& record,
                                                std::int64_t now_seconds, CallerProof proof = CallerProof::none);

/// Returns true if the request of `later` had the credentials of the request of `earlier`, apart from cookies that the
/// response of `earlier` set. Both records must belong to `key`.
bool has_same_caller(std::string_view key, const Record& earlier, const Record& later, std::int64_t now_seconds);

/// Returns true if `record` is in flight or `unknown`, and has an operation ID. A retry then resolves it, even after a
/// crash, so it needs no operator.
bool is_resolved_by_retry(const Record& record);

/// Returns the prefix of the full scope of the request that created `record`.
ScopePrefix record_owner(const Record& record);

}  // namespace oncegate::core
