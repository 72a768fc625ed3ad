#pragma once
// The tables and checks that the files of this folder share. load.cpp has the table of the top-level sections.

#include <optional>
#include <string>
#include <vector>

#include "config/config.hpp"
#include "config/load/route_rules.hpp"
#include "config/policy/layer.hpp"
#include "config/schema/setting.hpp"

namespace oncegate::config {

// admin.cpp

extern const Table<Admin> admin_table;
void check_admin(const Section& section, Diagnostics& errors, const Admin& admin);

// server.cpp

extern const Table<Server> server_table;
extern const Table<Log> log_table;
extern const Table<Tracing> tracing_table;
/// Reads a value of the form `ADDRESS:PORT`.
std::optional<std::string> bind_address(const Node& node, Diagnostics& errors);
/// Reports listeners, including the admin listener, whose addresses overlap. `root` is the whole document.
void check_binds(const Node& root, const Admin& admin, Diagnostics& errors);

// store.cpp

extern const Table<Store> store_table;
void check_store(const Section& section, Diagnostics& errors, Store& store);

// upstreams.cpp

extern const Table<Upstream> upstream_table;
void read_upstreams(const Node& node, Diagnostics& errors, std::vector<Upstream>& upstreams);

// routes.cpp

struct RouteContext {
    /// Loading a route can append an upstream for its `authorize.url`, and select the protocol of a gRPC upstream.
    std::vector<Upstream>& upstreams;
    const NamedPolicies& policies;
    /// Whether `scope` may contain `client_cert`. True if a listener requests client certificates, or if errors in the
    /// `server` section make that impossible to determine.
    bool allow_client_cert;
    const Limits& limits;
    const RouteRules& rules;
};

extern const Table<Route> route_table;
extern const Table<Cors> cors_table;
/// Loads the `routes` section and resolves its references to upstreams and policies.
void load_routes(const Node& node, const RouteContext& context, std::vector<Route>& routes, Diagnostics& errors);
/// Fails if the configuration is not allowed to set or remove this request header.
Result<void, Error> check_request_edit(std::string_view name);
/// Returns true if the route's `key.from` setting reads the idempotency key from the header `name`.
bool reads_key_from(const Route& route, std::string_view name);

// auth.cpp

extern const Table<Authorize> authorize_table;
extern const Table<Jwt> jwt_table;
/// Reads `issuer`, which must be a URL if the keys are found by OpenID Connect Discovery.
void read_issuer(const Section& section, Diagnostics& errors, Jwt& jwt);
/// Sets the upstream of a valid `authorize` block. Adds an entry to `upstreams` for the authorization service, unless
/// that service is already the only server of an existing upstream.
void resolve_service(const Node& node, std::vector<Upstream>& upstreams, Authorize& authorize);
/// Reports conflicts between `authorize` or `jwt` and the route's policy. `node` is the route's mapping.
void check_auth(const Node& node, const Route& route, Diagnostics& errors);
/// Reports `scope` entries whose source is not configured on the route, such as `jwt:CLAIM` without a `jwt` block. Also
/// reports headers in the scope or fingerprint that `authorize.forward` overwrites.
void check_scope_sources(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors);

// signature.cpp

extern const Table<core::SignatureRule> signature_table;
void read_signature(const Node& node, Diagnostics& errors, core::SignatureRule& rule);
/// Applies the policy defaults that depend on how `route` authenticates senders. Explicit settings are not changed.
void apply_sender_defaults(const Route& route, ResolvedPolicy& resolved);
/// Reports the `key` settings that the route's signature does not support.
void check_event_id(const Route& route, const ResolvedPolicy& resolved, Diagnostics& errors);
/// Appends a warning to `messages` for each setting of `route` that lets an attacker forge or repeat an event.
void warn_about_senders(const Server& server, const Route& route, std::vector<std::string>& messages);

}  // namespace oncegate::config
