#pragma once
// Reads the values that may identify the caller of a request. A replay bypasses the upstream's authentication, so only
// a request with the same values may use a record. The less is known about the caller, the more values are compared:
//
//   The request has       Its record is selected by       A retry must have the same
//   a verified identity   the scope and the key           CredentialSet::tenant
//   a random key          the same, without `caller`      CredentialSet::recognized
//   any other key         the scope and the key           CredentialSet::all
//
// core/credentials/name_use says which names are in each set. It adds others, such as X-Dry-Run, and all unknown names
// if the request has no recognized secret.

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "core/credentials/name_use.hpp"
#include "core/key/randomness.hpp"
#include "core/record/scope.hpp"

namespace oncegate::core {

/// Returns the values that a retry must share with a request. `scope` must be the result of read_scope() for `policy`.
CredentialSet credential_set(const Policy& policy, const std::vector<ScopeValue>& scope, KeyClass key_class);

/// Returns `scope` without the value of `caller`. It selects the record of a random key, so that a retry with new
/// credentials finds that record instead of executing again. Returns nullopt if random keys use `scope` itself.
std::optional<std::vector<ScopeValue>> shared_scope(const Policy& policy, const std::vector<ScopeValue>& scope);

/// Returns the IDs under which the record of `key` may be stored, for a reader that does not have the request: the ID
/// in `scope`, followed by the ID in shared_scope() if the key has a random part.
std::vector<RecordId> possible_record_ids(const Policy& policy, const std::vector<ScopeValue>& scope,
                                          std::string_view key);

/// The request data from which credentials are read. The referenced data must outlive this object.
struct CredentialSource {
    const Policy& policy;
    const http::RequestHead& head;
    std::string_view key = {};
    std::string_view client_cert = {};  ///< The result of http::certificate_identity(), or empty.
};

/// The number of headers or query parameters of a request whose names are classified, which takes time. All
/// further ones are compared as one value, because any of them may be a credential. server/dispatcher limits the
/// number of cookies.
inline constexpr std::size_t max_classified_names = 1'000;

/// Returns true if a cookie may be a token without a name, which looks like a name if it ends with base64 padding. It
/// must not be used as a name, because names are stored and logged.
bool is_nameless_token(std::string_view name, std::string_view value);

/// Returns true if a server that also splits cookies at commas or spaces may find another cookie in `value`, as in
/// "_ga=1, session=a".
bool may_contain_cookie(std::string_view value);

/// Header names are in lower case, and a client certificate has an empty name.
using CredentialName = std::pair<CredentialKind, std::string>;
/// Values with the same name keep their order, because the order decides which one the upstream uses.
using CredentialValues = std::map<CredentialName, std::vector<std::string>>;

/// Returns true if a retry must keep a value that a record stores under `name`.
inline bool is_compared(const CredentialFilter& filter, const CredentialName& name) {
    return name.second == combined_credentials || use_of(filter, name.first, name.second).compared != Compared::never;
}

/// Returns the values of a request that have NameUse::in_operation_id.
CredentialValues read_credentials(const CredentialSource& source, const CredentialFilter& filter);

/// Returns true if read_credentials() replaces an AWS signature of the request with its access key ID.
bool omits_signature(const CredentialSource& source, CredentialSet set);

}  // namespace oncegate::core
