#pragma once
// The rules of the identity lookup, a GET with which the proxy asks a route's upstream for the user of a token. The
// user stands in for Authorization when a retry is compared with its record, and for nothing else. A lookup never
// refuses a first request, or the token that created a record.

#include <optional>
#include <string_view>

#include "base/enum_names.hpp"
#include "base/json/document.hpp"
#include "base/result.hpp"
#include "core/key/fingerprint.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

BOOST_DEFINE_FIXED_ENUM_CLASS(
    LookupResult, std::uint8_t, identified,
    unauthorized,  ///< 401: the client must refresh its token.
    unavailable,   ///< No response, 429 or a 5xx: a later lookup may succeed.
    unusable       ///< Any other response, such as 403 for a narrow token, or a 200 without the ID.
);

/// What a request knows about the user of its token.
struct LookupState {
    LookupResult result = LookupResult::unavailable;
    /// The lookup was sent for this request, which has not waited since. Otherwise, the token may have been revoked.
    bool is_fresh = false;
};

/// Returns the result of a lookup that has not identified the user. `status` is nullopt if there was no response.
LookupResult classify_failed_lookup(std::optional<int> status);

/// Returns true if a request whose lookup was refused a connection waits for the service to restart. Only a request
/// that will be forwarded does, because it would have to wait anyway. `record` is the record of its key, or null.
bool waits_for_restart(const Policy& policy, const Record* record);

/// Returns true if a lookup keeps this header of the request that the route would forward.
bool is_sent_in_lookup(const Policy& policy, std::string_view name);

/// Returns the string or integer at `pointer`, with all its digits. The error completes a sentence about the pointer.
Result<std::string_view, Error> identifier_at(const base::JsonDocument& document, std::string_view pointer);

/// Returns a digest of the user that the 200 response to `lookup` names, or the reason why it names none. Zero
/// and negative integers name none, because services share them between machine tokens: Gitea gives -2 to every job.
Result<base::Digest, Error> read_user(const IdentityLookup& rule, const http::RequestHead& lookup,
                                      const http::Fields& fields, std::string_view body);

/// Returns the value for Fingerprint::caller. `setting` is the result of identity_setting(). The key is hashed too, so
/// that a reader of the database cannot tell which records have the same user.
CallerDigest user_digest(const CallerDigest& setting, std::string_view key, const base::Digest& user);

}  // namespace oncegate::core
