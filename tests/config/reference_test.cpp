// config/README.md is the reference of the keys, config/oncegate.yaml shows each of them. They say what the program
// does: every key, and every default.

#include <algorithm>
#include <fstream>
#include <iterator>
#include <set>

#include "config/manual.hpp"
#include "config/settings_tree.hpp"
#include "config/support.hpp"

namespace reference_test {

using namespace config_test;

namespace {

using Settings = std::vector<std::pair<std::string, std::string>>;

std::string text_of(const std::string& name) {
    std::ifstream file(ONCEGATE_SOURCE_DIR "/config/" + name, std::ios::binary);
    REQUIRE(file);
    return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

std::vector<ManualRow> reference() { return rows_of(text_of("README.md")); }

/// The keys that the program looks for in this configuration, errors or none.
std::set<std::string> looked_for(const SettingsTree& tree) {
    std::set<std::string> keys;
    for (std::string key : oncegate::config::load_text(tree.yaml(), "config.yaml", no_variables).known_keys) {
        for (auto at = key.find("[0]"); at != std::string::npos; at = key.find("[0]")) key.erase(at + 1, 1);
        keys.insert(std::move(key));
    }
    return keys;
}

/// Every key there is, found by trying: each may be a section, a list of sections, or a mapping from names to them.
std::set<std::string> all_keys() {
    std::set<std::string> known = looked_for({});
    std::vector<std::string> untried(known.begin(), known.end());
    while (!untried.empty()) {
        const std::string key = untried.back();
        untried.pop_back();
        for (const auto& section : {key, key + "[]", key + ".NAME"}) {
            for (const auto& found : looked_for(SettingsTree{}.set(section, "{}"))) {
                if (known.insert(found).second) untried.push_back(found);
            }
        }
    }
    return known;
}

/// Those that stand under more than one name are left out: named policies are written like those of routes, one block
/// of `tls` like several, and `errors` has templates by the names of problems.
std::set<std::string> distinct_keys() {
    auto keys = all_keys();
    std::erase_if(keys, [](const std::string& key) {
        return key.starts_with("policies.") || key.find(".tls[].") != std::string::npos ||
               key.find(".errors.") != std::string::npos;
    });
    return keys;
}

/// A key has a line of its own, or is named in the line of the key it belongs to. A group is explained by its keys.
bool is_explained(const std::string& key, const std::vector<ManualRow>& rows) {
    return std::any_of(rows.begin(), rows.end(), [&](const ManualRow& row) {
        if (row.path == key || row.path.starts_with(key + ".") || row.path.starts_with(key + "[")) return true;
        if (!key.starts_with(row.path + ".")) return false;
        const auto names = code_in(row.text);
        return std::any_of(names.begin(), names.end(), [&](const std::string& code) {
            const auto at = code.find(key.substr(key.rfind('.') + 1));
            return at != std::string::npos;
        });
    });
}

/// What must be there for a key to be allowed, or to matter.
const std::vector<std::pair<std::string, Settings>> surroundings{
    {"server.listeners[].tls.",
     {{"server.listeners[].tls.certificate", ONCEGATE_TEST_DATA "/config/files/some.txt"},
      {"server.listeners[].tls.private_key", ONCEGATE_TEST_DATA "/config/files/some.txt"}}},
    {"upstreams.NAME.health.", {{"upstreams.NAME.health.path", "/healthz"}}},
    {"routes[].cors.", {{"routes[].cors.allow_origins", "['https://shop.example']"}}},
    {"routes[].authorize.", {{"routes[].authorize.url", "'http://127.0.0.1:9100/check'"}}},
    {"routes[].jwt.",
     {{"routes[].jwt.keys", ONCEGATE_TEST_DATA "/config/files/some.txt"},
      {"routes[].idempotency.scope", "['jwt:sub']"}}},
    {"routes[].idempotency.in_flight.waiters",
     {{"routes[].idempotency.in_flight.action", "wait"}, {"routes[].idempotency.in_flight.wait", "5s"}}},
    {"routes[].idempotency.accepted",
     {{"routes[].idempotency.unknown_outcome", "retry"}, {"routes[].idempotency.delivery", "async"}}},
    {"routes[].idempotency.completer.",
     {{"routes[].idempotency.unknown_outcome", "retry"}, {"routes[].idempotency.completer", "{}"}}},
    {"tracing.", {{"tracing.otlp", "'http://127.0.0.1:4318'"}}},
};

SettingsTree configuration_around(const std::string& key) {
    SettingsTree tree;
    tree.set("server.listeners[].bind", "'127.0.0.1:8080'").set("upstreams.NAME.servers", "['http://127.0.0.1:9000']");
    tree.set("routes[].name", "one").set("routes[].match", "{ path: /** }").set("routes[].upstream", "NAME");
    tree.set("routes[].idempotency.scope", "[route]");
    for (const auto& [place, settings] : surroundings) {
        if (!key.starts_with(place)) continue;
        for (const auto& [path, value] : settings) tree.set(path, value);
    }
    return tree;
}

/// All that one of them does differently; empty: they are alike.
std::string difference(const Config& a, const Config& b) {
    const auto& one = a.routes.at(0);
    const auto& other = b.routes.at(0);
    if (a.server != b.server) return "server";
    if (a.admin != b.admin) return "admin";
    if (a.store != b.store) return "store";
    if (a.upstreams != b.upstreams) return "upstreams";
    if (a.log != b.log) return "log";
    if (a.tracing != b.tracing) return "tracing";
    if (one.host != other.host || one.upgrade != other.upgrade || one.retries != other.retries) return "route";
    if (one.cors != other.cors || one.jwt != other.jwt || one.authorize != other.authorize) return "access";
    for (std::size_t i = 0; i < std::min(one.policy_values.size(), other.policy_values.size()); ++i) {
        if (one.policy_values[i].value != other.policy_values[i].value) return one.policy_values[i].key;
    }
    return one.policy_values.size() == other.policy_values.size() ? "" : "policy";
}

/// What is wrong with a default of the reference; empty: nothing.
std::string fault_of_default(const ManualRow& row) {
    const auto without = configuration_around(row.path);
    const auto with = SettingsTree(without).set(row.path, row.default_value).yaml();
    if (const auto errors = errors_of(with); !errors.empty()) return errors;
    return difference(loaded(without.yaml()), loaded(with));
}

}  // namespace

TEST_CASE("the reference explains every key that the program reads") {
    const auto rows = reference();
    const auto keys = distinct_keys();
    CHECK(keys.size() > 150);
    for (const auto& key : keys) {
        CAPTURE(key);
        CHECK((key == "policies" || is_explained(key, rows)));
    }
}

TEST_CASE("oncegate.yaml shows every key that the program reads") {
    const auto shown = text_of("oncegate.yaml");
    for (const auto& key : distinct_keys()) {
        const auto name = key.substr(key.rfind('.') + 1);
        CAPTURE(key);
        CHECK(
            (shown.find(" " + name + ":") != std::string::npos || shown.find("\n" + name + ":") != std::string::npos));
    }
}

TEST_CASE("the program reads every key that the reference explains") {
    const auto known = all_keys();
    const auto rows = reference();
    CHECK(rows.size() > 120);
    for (const auto& row : rows) {
        CAPTURE(row.path);
        CHECK(known.contains(row.path));
    }
}

TEST_CASE("a key that the reference gives a default for has that default") {
    for (const auto& row : reference()) {
        if (row.default_value.empty()) continue;
        CAPTURE(row.path, row.default_value);
        CHECK(fault_of_default(row) == "");
    }
}

TEST_CASE("what the reference says of a default is looked at") {
    for (const auto& [path, value] : Settings{{"server.limits.in_flight", "10001"},
                                              {"store.cache.max_age", "3s"},
                                              {"upstreams.NAME.health.interval", "6s"},
                                              {"routes[].cors.max_age", "11m"},
                                              {"routes[].idempotency.in_flight.waiters", "101"},
                                              {"routes[].idempotency.completer.attempts", "6"},
                                              {"tracing.sample", "0.5"}}) {
        CAPTURE(path);
        CHECK(fault_of_default({path, value, false, ""}) != "");
    }
}

}  // namespace reference_test
