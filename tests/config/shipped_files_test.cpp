// Users copy the example files in config/, so each must load unmodified and without environment variables.

#include <fstream>
#include <iterator>

#include "config/support.hpp"

namespace shipped_files_test {

using namespace config_test;
using namespace oncegate::core;
using namespace std::chrono_literals;

namespace {

std::string example_path(const std::string& name) { return std::string(ONCEGATE_SOURCE_DIR "/config/") + name; }

std::string read_example(const std::string& name) {
    std::ifstream file(example_path(name), std::ios::binary);
    REQUIRE(file);
    return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

Config load_example(const std::string& name) {
    const auto result = oncegate::routing::load_file(example_path(name), no_variables);
    for (const auto& error : result.errors) UNSCOPED_INFO(error.text());
    REQUIRE(result.config);
    return *result.config;
}

}  // namespace

TEST_CASE("quickstart.yaml protects payment POSTs using SQLite and passes other requests through") {
    const auto config = load_example("quickstart.yaml");
    REQUIRE(config.server.listeners.size() == 1);
    CHECK(config.server.listeners[0].bind == "127.0.0.1:8080");
    CHECK(config.admin.bind == "127.0.0.1:9901");
    CHECK(config.store.url == "sqlite:oncegate.db");
    REQUIRE(config.upstreams.size() == 1);
    REQUIRE(config.upstreams[0].servers.size() == 1);
    CHECK(config.upstreams[0].servers[0].authority == "127.0.0.1:9000");
    REQUIRE(config.routes.size() == 2);
    REQUIRE(config.routes[0].policy);
    CHECK(config.routes[0].policy->key.syntax == KeySyntax::any);
    CHECK(config.routes[0].policy->scope == std::vector<ScopePart>{{ScopePart::Kind::caller, "", true}});
    CHECK(config.routes[0].enforced_methods == std::vector<std::string>{"POST"});
    CHECK_FALSE(config.routes[1].policy);
    CHECK(config.routes[1].enforced_methods.empty());
}

TEST_CASE("sidecar.yaml and edge.yaml make concurrent duplicates wait five seconds and document why") {
    for (const std::string name : {"sidecar.yaml", "edge.yaml"}) {
        const auto config = load_example(name);
        REQUIRE(config.routes[0].policy);
        CHECK(config.routes[0].policy->in_flight.action == InFlightRule::Action::wait);
        CHECK(config.routes[0].policy->in_flight.wait == 5s);
        CHECK(read_example(name).find("HTTP clients treat 409 as a permanent error") != std::string::npos);
    }
}

TEST_CASE("edge.yaml uses PostgreSQL and several load-balanced upstreams") {
    const auto config = load_example("edge.yaml");
    CHECK(config.store.url.find("postgresql://") == 0);
    CHECK(config.upstreams.size() > 1);
    CHECK(config.upstreams[0].servers.size() > 1);
    CHECK(config.upstreams[0].health);
    CHECK(config.server.trusted_proxies.size() == 1);
}

TEST_CASE("the values in oncegate.yaml are the defaults") {
    const auto config = load_example("oncegate.yaml");
    const oncegate::config::Config defaults;
    CHECK(config.server.limits.request_head == defaults.server.limits.request_head);
    CHECK(config.server.limits.request_body == defaults.server.limits.request_body);
    CHECK(config.server.limits.memory == defaults.server.limits.memory);
    CHECK(config.server.limits.connections == defaults.server.limits.connections);
    CHECK(config.server.limits.in_flight == defaults.server.limits.in_flight);
    CHECK(config.server.timeouts.head == defaults.server.timeouts.head);
    CHECK(config.server.timeouts.body_idle == defaults.server.timeouts.body_idle);
    CHECK(config.server.timeouts.keep_alive == defaults.server.timeouts.keep_alive);
    CHECK(config.server.timeouts.drain == 65s);
    CHECK(config.store.url == defaults.store.url);
    CHECK(config.store.timeout == defaults.store.timeout);
    CHECK(config.upstreams[0].timeouts.response == oncegate::config::Upstream{}.timeouts.response);
    CHECK(config.upstreams[0].ejection == oncegate::config::Upstream{}.ejection);
    CHECK(config.upstreams[0].tls == oncegate::config::Upstream{}.tls);
    CHECK_FALSE(config.upstreams[0].health);
    CHECK(config.server.listeners[0] == oncegate::config::Listener{"0.0.0.0:8080", {}, false});
    CHECK(config.server.trusted_proxies.empty());
    CHECK(config.routes[0].host.kind == oncegate::config::HostRule::Kind::preserve);
    CHECK_FALSE(config.routes[0].upgrade);
    CHECK(config.routes[0].retries == 0);
    CHECK(config.upstreams[0].max_connections == oncegate::config::Upstream{}.max_connections);

    // The policy has default values, except for the scope and the ttl inherited from the named policy.
    const auto default_values = load_valid(with_policy("{ scope: [route, caller] }")).routes[0].policy_values;
    for (const auto& value : default_values) {
        if (value.key == "ttl") continue;
        CAPTURE(value.key);
        CHECK(policy_value(config.routes[0], value.key).value == value.value);
    }
}

}  // namespace shipped_files_test
