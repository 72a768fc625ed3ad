// Checks the keys and defaults in deploy/docs/reference, and the keys in config/oncegate.yaml, against the loader.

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

std::string read_source_file(const std::string& name) {
    std::ifstream file(ONCEGATE_SOURCE_DIR "/" + name, std::ios::binary);
    REQUIRE(file);
    return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

std::vector<DocumentedSetting> documented_settings() {
    std::vector<DocumentedSetting> settings;
    for (const auto& [page, prefix] :
         Settings{{"configuration.md", ""}, {"routes.md", "routes[]."}, {"policy.md", "routes[].idempotency."}}) {
        const auto parsed = parse_documented_settings(read_source_file("deploy/docs/reference/" + page), prefix);
        settings.insert(settings.end(), parsed.begin(), parsed.end());
    }
    return settings;
}

/// Returns the keys that the loader looks up in this configuration, even if the configuration is invalid.
std::set<std::string> queried_keys(const SettingsTree& tree) {
    std::set<std::string> keys;
    for (std::string key : oncegate::config::load_text(tree.yaml(), "config.yaml", no_variables).known_keys) {
        for (auto index = key.find("[0]"); index != std::string::npos; index = key.find("[0]")) key.erase(index + 1, 1);
        keys.insert(std::move(key));
    }
    return keys;
}

/// Discovers all keys by loading each known key as a section, a list of sections and a mapping of named sections.
std::set<std::string> all_keys() {
    std::set<std::string> known = queried_keys({});
    std::vector<std::string> pending(known.begin(), known.end());
    while (!pending.empty()) {
        const std::string key = pending.back();
        pending.pop_back();
        for (const auto& section : {key, key + "[]", key + ".NAME"}) {
            for (const auto& found : queried_keys(SettingsTree{}.set(section, "{}"))) {
                if (known.insert(found).second) pending.push_back(found);
            }
        }
    }
    return known;
}

/// Returns the keys that need documentation. Named policies and `tls` lists repeat other keys, and the keys under
/// `errors` are problem types.
std::set<std::string> distinct_keys() {
    auto keys = all_keys();
    std::erase_if(keys, [](const std::string& key) {
        return key.starts_with("policies.") || key.find(".tls[].") != std::string::npos ||
               key.find(".errors.") != std::string::npos;
    });
    return keys;
}

/// Returns true if `key` has its own entry or is a section that contains a documented setting.
bool is_documented(const std::string& key, const std::vector<DocumentedSetting>& settings) {
    return std::ranges::any_of(settings, [&](const DocumentedSetting& setting) {
        return setting.path == key || setting.path.starts_with(key + ".") || setting.path.starts_with(key + "[");
    });
}

/// The additional settings that a key needs in order to be valid and take effect, by key prefix.
const std::vector<std::pair<std::string, Settings>> prerequisites{
    {"server.listeners[].tls.",
     {{"server.listeners[].tls.certificate", ONCEGATE_TEST_DATA "/config/files/some.txt"},
      {"server.listeners[].tls.private_key", ONCEGATE_TEST_DATA "/config/files/some.txt"}}},
    {"upstreams.NAME.health.", {{"upstreams.NAME.health.path", "/healthz"}}},
    {"routes[].signature.",
     {{"routes[].signature.scheme", "hmac"},
      {"routes[].signature.timestamp_header", "X-Timestamp"},
      {"routes[].signature.secret_file", ONCEGATE_TEST_DATA "/config/files/some.txt"}}},
    {"routes[].cors.", {{"routes[].cors.allow_origins", "['https://shop.example']"}}},
    {"routes[].authorize.", {{"routes[].authorize.url", "'http://127.0.0.1:9100/check'"}}},
    {"routes[].jwt.",
     {{"routes[].jwt.keys", ONCEGATE_TEST_DATA "/config/files/some.txt"},
      {"routes[].idempotency.scope", "['jwt:sub']"}}},
    {"routes[].idempotency.in_flight.waiters",
     {{"routes[].idempotency.in_flight.action", "wait"}, {"routes[].idempotency.in_flight.wait", "5s"}}},
    {"routes[].idempotency.accepted",
     {{"routes[].idempotency.unknown_outcome", "retry"}, {"routes[].idempotency.delivery", "async"}}},
    {"routes[].idempotency.accepted.content_type", {{"routes[].idempotency.accepted.body", "'{}'"}}},
    {"routes[].idempotency.ask.",
     {{"routes[].idempotency.unknown_outcome", "ask"}, {"routes[].idempotency.ask.get", "'/payments/{key}'"}}},
    {"routes[].idempotency.completer.",
     {{"routes[].idempotency.unknown_outcome", "retry"}, {"routes[].idempotency.completer", "{}"}}},
    {"tracing.", {{"tracing.otlp", "'http://127.0.0.1:4318'"}}},
};

SettingsTree minimal_configuration(const std::string& key) {
    SettingsTree tree;
    tree.set("server.listeners[].bind", "'127.0.0.1:8080'").set("upstreams.NAME.servers", "['http://127.0.0.1:9000']");
    tree.set("routes[].name", "one").set("routes[].match", "{ path: /** }").set("routes[].upstream", "NAME");
    tree.set("routes[].idempotency.scope", "[route]");
    for (const auto& [prefix, settings] : prerequisites) {
        if (!key.starts_with(prefix)) continue;
        for (const auto& [path, value] : settings) tree.set(path, value);
    }
    return tree;
}

/// Returns the first section or policy key that differs, or an empty string if the configurations are equivalent.
std::string first_difference(const Config& a, const Config& b) {
    const auto& first = a.routes.at(0);
    const auto& second = b.routes.at(0);
    if (a.server != b.server) return "server";
    if (a.admin != b.admin) return "admin";
    if (a.store != b.store) return "store";
    if (a.upstreams != b.upstreams) return "upstreams";
    if (a.log != b.log) return "log";
    if (a.tracing != b.tracing) return "tracing";
    if (first.host != second.host || first.upgrade != second.upgrade || first.retries != second.retries) return "route";
    if (first.cors != second.cors || first.jwt != second.jwt || first.authorize != second.authorize) return "access";
    if (first.signature != second.signature) return "signature";
    for (std::size_t i = 0; i < std::min(first.policy_values.size(), second.policy_values.size()); ++i) {
        if (first.policy_values[i].value != second.policy_values[i].value) return first.policy_values[i].key;
    }
    return first.policy_values.size() == second.policy_values.size() ? "" : "policy";
}

/// Returns an empty string if setting the documented default is equivalent to omitting the key, or else the mismatch.
std::string default_mismatch(const DocumentedSetting& setting) {
    const auto without = minimal_configuration(setting.path);
    const auto with = SettingsTree(without).set(setting.path, setting.default_value).yaml();
    if (const auto errors = load_errors(with); !errors.empty()) return errors;
    return first_difference(load_valid(without.yaml()), load_valid(with));
}

}  // namespace

TEST_CASE("the reference documents every key that the loader reads") {
    const auto settings = documented_settings();
    const auto keys = distinct_keys();
    CHECK(keys.size() > 150);
    for (const auto& key : keys) {
        CAPTURE(key);
        CHECK((key == "policies" || is_documented(key, settings)));
    }
}

TEST_CASE("oncegate.yaml contains every key that the loader reads") {
    const auto example = read_source_file("config/oncegate.yaml");
    for (const auto& key : distinct_keys()) {
        const auto name = key.substr(key.rfind('.') + 1);
        CAPTURE(key);
        CHECK((example.find(" " + name + ":") != std::string::npos ||
               example.find("\n" + name + ":") != std::string::npos));
    }
}

TEST_CASE("the loader reads every documented key") {
    const auto known = all_keys();
    const auto settings = documented_settings();
    CHECK(settings.size() > 120);
    for (const auto& setting : settings) {
        CAPTURE(setting.path);
        CHECK(known.contains(setting.path));
    }
}

TEST_CASE("documented defaults match the loader's defaults") {
    const auto settings = documented_settings();
    CHECK(std::ranges::count_if(settings, [](const auto& entry) { return !entry.default_value.empty(); }) > 80);
    for (const auto& setting : settings) {
        if (setting.default_value.empty()) continue;
        CAPTURE(setting.path, setting.default_value);
        CHECK(default_mismatch(setting) == "");
    }
}

TEST_CASE("an incorrect documented default is detected") {
    for (const auto& [path, value] : Settings{{"server.limits.in_flight", "10001"},
                                              {"store.cache.max_age", "3s"},
                                              {"upstreams.NAME.health.interval", "6s"},
                                              {"routes[].cors.max_age", "11m"},
                                              {"routes[].idempotency.in_flight.waiters", "101"},
                                              {"routes[].idempotency.completer.attempts", "6"},
                                              {"tracing.sample", "0.5"}}) {
        CAPTURE(path);
        CHECK(default_mismatch({path, value}) != "");
    }
}

}  // namespace reference_test
