#include "cli/init/generate.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "cli/init/document.hpp"
#include "cli/init/routes.hpp"
#include "config/format.hpp"
#include "core/key/syntax.hpp"

namespace oncegate::cli::init {
namespace {

using config::yaml_text;

constexpr std::string_view layout = R"({heading}
server:
  listeners:
    # Clients connect to this address instead of the application. Use :8080 to accept remote clients.
    - bind: ${{ONCEGATE_LISTEN:-127.0.0.1:8080}}
{tls}  limits: {{ request_body: 1GiB }}

store:
  # In production, use an absolute path on persistent storage. If the records are lost, retries execute again.
  # Replicas need PostgreSQL.
  url: "${{ONCEGATE_STORE{store_default}}}"
  required: true

upstreams:
  app:
    servers: [{upstream}]
    timeouts: {{ response: 60s }}
    pool: {{ max_connections: 10000 }}

policies:
  api:
    # A request without a key is forwarded without protection. Set `required: true` to reject it instead.
    # `syntax: any` accepts both quoted and bare keys.
    key: {{ from: {from}, required: false, syntax: any{max_length} }}
    # Requests are duplicates only if they have the same key and the same values here. `caller` is the API key or
    # JWT subject in the Authorization header. `?` marks a value that may be absent.
    scope: {scope}
{credentials}    # A concurrent duplicate waits for the original response before it gets 409.
    in_flight: {{ action: wait, wait: 5s }}
{policies}
# The first matching route is used.
routes:
{routes}  # All other requests, including WebSocket connections, are forwarded without deduplication.
  - name: everything-else
    match: {{ path: /** }}
    upstream: app
    upgrade: true
    timeouts: {{ body_idle: 1h }}
)";

constexpr std::string_view tls_settings = R"(      tls:
        certificate: ${ONCEGATE_TLS_CERTIFICATE:-tls.crt}
        private_key: ${ONCEGATE_TLS_PRIVATE_KEY:-tls.key}
        client_ca: ${ONCEGATE_TLS_CLIENT_CA:-client-ca.crt}
        client_auth: optional
)";

std::string heading(const Input& input, const Api& api) {
    std::string text = input.has_schema_file ? fmt::format("# yaml-language-server: $schema={}\n", schema_file) : "";
    text +=
        "# Created by `oncegate init`. Validate it with `oncegate check -c FILE` and run it with `oncegate serve "
        "-c FILE`.\n";
    text += fmt::format("# {}\n", record_id_warning);
    if (!api.not_derived.empty()) text += "#\n# Not derived from the OpenAPI document:\n";
    for (const auto& message : api.not_derived) text += fmt::format("# - {}\n", message);
    return text;
}

std::string key_sources(const Key& key) {
    return key.sources.size() == 1 ? yaml_text(key.sources[0]) : fmt::format("{{ any: {} }}", yaml_text(key.sources));
}

/// Converts `text` to lowercase words with hyphens, and appends a number if the name is already in `names`.
std::string unique_name(std::string_view text, std::set<std::string>& names) {
    const auto is_word = [](char c) { return base::is_alpha(c) || base::is_digit(c); };
    std::string stem;
    for (; !text.empty(); base::take_while(text, std::not_fn(is_word))) {
        if (!stem.empty()) stem += '-';
        stem += base::to_lower(base::take_while(text, is_word));
    }
    auto name = stem.empty() ? stem = "route" : stem;
    for (int number = 2; !names.insert(name).second; ++number) name = fmt::format("{}-{}", stem, number);
    return name;
}

std::string render(const Input& input, const Api& api, const std::vector<PlannedRoute>& planned) {
    std::vector<std::pair<Key, std::string>> policy_names{{planned.back().key, "api"}};
    std::set<std::string> names{"api", "other-operations", "everything-else"};
    // A derived file has other record IDs than `oncegate proxy`, so it does not reuse that command's route name.
    const std::string last_name = input.openapi ? "other-operations" : "api";
    std::string policies;
    std::string routes;
    for (const auto& route : planned) {
        auto policy = std::ranges::find(policy_names, route.key, &std::pair<Key, std::string>::first);
        if (policy == policy_names.end()) {
            const auto name = unique_name(route.key.required ? "required-key" : "optional-key", names);
            policy = policy_names.emplace(policy, route.key, name);
            policies += fmt::format("  {}:\n    policy: api\n    key: {{ from: {}, required: {} }}\n", name,
                                    key_sources(route.key), route.key.required);
        }
        const bool is_last = &route == &planned.back();
        if (is_last && input.openapi) routes += "  # This route also protects paths that the document does not list.\n";
        const auto words = route.methods.size() == 1 ? route.methods[0] + route.path : route.path;
        routes += fmt::format(
            "  - name: {}\n    match: {{ methods: {}, path: {} }}\n    upstream: app\n"
            "    timeouts: {{ body_idle: 5m }}\n    idempotency: {{ policy: {} }}\n\n",
            is_last ? last_name : yaml_text(unique_name(words, names)), yaml_text(route.methods), yaml_text(route.path),
            policy->second);
    }
    // Without a document, the records of `oncegate proxy` remain valid. With one, operations share routes, and an API
    // may accept the same key for two operations.
    std::vector<std::string> scope{"route", "caller?"};
    if (input.openapi) scope = {"route", "method", "path", "caller?"};
    // The credentials are optional so that the upstream still decides which combinations it accepts.
    for (const auto& component : api.scope) scope.push_back(component + "?");
    const std::vector<std::string> include(api.credentials.begin(), api.credentials.end());
    const auto credentials =
        include.empty() ? "" : fmt::format("    credentials: {{ include: {} }}\n", yaml_text(include));
    const auto length = std::min<std::size_t>(api.max_key_length, 4096);
    const auto max_length = length > core::KeyRule().max_length ? fmt::format(", max_length: {}", length) : "";
    const auto upstream =
        input.upstream.empty() ? R"("${ONCEGATE_TO:-http://127.0.0.1:3000}")" : yaml_text(input.upstream);
    return fmt::format(layout, fmt::arg("heading", heading(input, api)), fmt::arg("upstream", upstream),
                       fmt::arg("store_default", input.has_store_variable ? "" : ":-sqlite:oncegate.db"),
                       fmt::arg("tls", api.scope.contains("client_cert") ? tls_settings : ""),
                       fmt::arg("from", key_sources(planned.back().key)), fmt::arg("max_length", max_length),
                       fmt::arg("scope", yaml_text(scope)), fmt::arg("credentials", credentials),
                       fmt::arg("policies", policies), fmt::arg("routes", routes));
}

}  // namespace

Result<Generated, std::vector<config::ConfigError>> generate(const Input& input) {
    Api api;
    if (input.openapi) {
        config::Diagnostics errors;
        const auto root = parse_document(*input.openapi, errors);
        if (root && errors.count() == 0) api = read_api(*root, errors);
        if (errors.count() > 0) return errors.sorted(input.openapi_file);
        if (api.operations.empty()) api.not_derived.insert("routes: no POST, PUT, PATCH or DELETE operation was found");
        if (input.upstream.empty())
            api.not_derived.insert("upstream: a document does not name the internal address; set ONCEGATE_TO");
    }
    auto routes = plan_routes(api);
    if (!input.openapi) {
        for (const auto header : core::key_headers) routes.back().key.add(fmt::format("header:{}", header));
    }
    return Generated{render(input, api, routes), api.not_derived};
}

}  // namespace oncegate::cli::init
