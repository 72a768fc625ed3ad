#pragma once
// Extracts the idempotency key, its scope and the credentials from a request, and derives the record ID.

#include "core/credentials/binding.hpp"
#include "core/record/record.hpp"
#include "idempotency/engine.hpp"
#include "proxy/buffered_body.hpp"

namespace oncegate::idempotency {

struct RequestIdentity {
    core::RecordId id{};  ///< set by select_record()
    std::string key;
    std::vector<core::ScopeValue> scope;
    std::string client_cert;                    ///< the result of http::certificate_identity(), or empty
    std::optional<boost::json::object> claims;  ///< the verified JWT claims, if any

    /// The result refers to this object and `request`.
    core::CredentialSource credentials(const proxy::RequestContext& request) const {
        return {*request.route.policy, request.head(), key, client_cert};
    }
};

/// Returns the request's idempotency key and scope. Returns nullopt if the key is optional and missing.
/// Reads `body` only if the `key.from` setting refers to the request body.
Task<Result<std::optional<RequestIdentity>, proxy::Rejection>> identify(Engine& engine, proxy::RequestContext& request,
                                                                        proxy::BufferedBody& body);

/// Sets `identity.id` and `key_hash`, and returns the value for core::Fingerprint::credentials. `body` must have been
/// read. The store is queried only if an earlier request with this key may have a record under another ID.
Task<store::StoreResult<std::string>> select_record(store::Store& store, proxy::RequestContext& request,
                                                    const proxy::BufferedBody& body, RequestIdentity& identity);

/// Returns true if the request may use `record`. Otherwise it logs the name of a credential that differs.
bool check_credentials(proxy::RequestContext& request, const RequestIdentity& identity, const core::Record& record,
                       core::RecordUse use = core::RecordUse::retry);

/// Returns the summary to store with the request's claim (see core/record/summary). `body` must have been read.
std::string summarize(const proxy::RequestContext& request, const RequestIdentity& identity,
                      const proxy::BufferedBody& body);

}  // namespace oncegate::idempotency
