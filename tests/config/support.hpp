#pragma once
// Helpers that build and load complete configurations for tests.

#include <string>

#include "routing/load.hpp"
#include "support/catch.hpp"

namespace config_test {

using oncegate::config::Config;
using oncegate::config::PolicyValue;
using oncegate::config::Route;

inline std::optional<std::string> no_variables(const std::string&) { return std::nullopt; }

/// Loads a configuration and fails the test if it has errors.
inline Config load_valid(const std::string& yaml) {
    auto result = oncegate::routing::load_text(yaml, "config.yaml", no_variables);
    for (const auto& error : result.errors) UNSCOPED_INFO(error.text());
    REQUIRE(result.config);
    return std::move(*result.config);
}

/// Returns a configuration with one route. The arguments are flow-style YAML, such as "{ scope: [route] }".
inline std::string with_policy(const std::string& idempotency, const std::string& policies = "{}",
                               const std::string& match = "{ path: /** }") {
    return "server: { listeners: [{ bind: 127.0.0.1:8080 }] }\n"
           "upstreams: { payments: { servers: [http://127.0.0.1:9000] } }\n"
           "policies: " +
           policies +
           "\n"
           "routes:\n"
           "  - name: one\n"
           "    match: " +
           match +
           "\n"
           "    upstream: payments\n"
           "    idempotency: " +
           idempotency + "\n";
}

/// Loads a configuration and returns its errors, one per line.
inline std::string load_errors(const std::string& yaml) {
    std::string out;
    for (const auto& error : oncegate::routing::load_text(yaml, "config.yaml", no_variables).errors)
        out += error.text() + "\n";
    return out;
}

/// Returns the route's policy value for `key`, or fails the test if there is no such value.
inline PolicyValue policy_value(const Route& route, const std::string& key) {
    for (const auto& value : route.policy_values) {
        if (value.key == key) return value;
    }
    FAIL("no value for " << key);
    return {};
}

}  // namespace config_test
