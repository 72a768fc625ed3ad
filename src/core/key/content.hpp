#pragma once
// The key source `content`, which identifies a request without a key by its caller and fingerprint. Equal content does
// not prove equal intent, so such a record applies to copies only for a short time.

#include <functional>
#include <string>
#include <vector>

#include "core/credentials/selection.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

/// Returns true if `key.content_paths` lists the request's path, with or without a trailing slash, and the method is
/// not DELETE.
bool is_content_path(const KeyRule& rule, const http::RequestHead& head);

/// Returns true if the request has a value that distinguishes its caller from all others. A tenant header, an address
/// or a cookie such as "logged_in=no" does not. `scope` must be the result of read_scope() for the policy.
bool identifies_caller(const CredentialSource& source, const std::vector<ScopeValue>& scope);
/// The same for a caller that already has the result of read_credentials().
bool identifies_caller(const Policy& policy, const std::vector<ScopeValue>& scope, const CredentialValues& credentials);

/// Calls `add` with each string, other than the scope and the fingerprint, in which a copy must equal its original.
void for_each_copy_value(const http::Fields& fields, const CredentialValues& credentials,
                         const std::function<void(std::string_view)>& add);

/// Returns the key of a request with `fingerprint`. A request with other credentials has another key, even in a
/// verified scope, which may be a tenant with many users. `source.key` must be empty.
std::string content_key(const CredentialSource& source, const base::Digest& fingerprint);

/// Returns true if a request with the content key of `record` is a copy of its request, and false if it is a new write.
/// The window applies to the request's arrival, which was `age` ago, so a slow upload or a wait does not make it a new
/// write. `record` must not come from a cache, because the result depends on the time at which it was read.
bool is_copy(const Policy& policy, const Record& record, std::chrono::nanoseconds age);

}  // namespace oncegate::core
