// Checks the table of settings, from which the schema and the reference are generated, against the loader.

#include <algorithm>
#include <fstream>
#include <iterator>
#include <set>
#include <sstream>

#include "config/schema/definition.hpp"
#include "config/settings_tree.hpp"
#include "config/support.hpp"

namespace reference_test {

using namespace config_test;
using oncegate::config::Default;
using oncegate::config::Definition;
using oncegate::config::ValueType;

namespace {

using Settings = std::vector<std::pair<std::string, std::string>>;

std::string read_source_file(const std::string& name) {
    std::ifstream file(ONCEGATE_SOURCE_DIR "/" + name, std::ios::binary);
    REQUIRE(file);
    return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

using Definitions = std::vector<std::pair<std::string, const Definition*>>;

void collect_definitions(const ValueType& type, const std::string& prefix, Definitions& all) {
    for (const auto& field : type.fields()) {
        auto path = prefix + std::string(field.key);
        all.emplace_back(path, &field);
        if (field.type.shape == ValueType::Shape::list) path += "[]";
        if (field.type.shape == ValueType::Shape::by_name) path += ".NAME";
        if (field.type.shape == ValueType::Shape::by_problem_type) path += ".key-missing";
        // Named policies have the same definitions as `idempotency`.
        if (field.key != "policies") collect_definitions(field.type, path + ".", all);
    }
}

/// Returns every definition with its path, such as "routes[].idempotency.ttl".
Definitions all_definitions() {
    Definitions all;
    collect_definitions(oncegate::config::configuration_type(), "", all);
    REQUIRE(all.size() > 150);
    return all;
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
    {"routes[].idempotency.accepted",
     {{"routes[].idempotency.unknown_outcome", "retry"}, {"routes[].idempotency.delivery", "async"}}},
    {"routes[].idempotency.accepted.content_type", {{"routes[].idempotency.accepted.body", "'{}'"}}},
    {"routes[].idempotency.ask.",
     {{"routes[].idempotency.unknown_outcome", "ask"}, {"routes[].idempotency.ask.get", "'/payments/{key}'"}}},
    {"routes[].idempotency.completer.",
     {{"routes[].idempotency.unknown_outcome", "retry"}, {"routes[].idempotency.completer", "{}"}}},
    {"routes[].idempotency.errors.", {{"routes[].idempotency.errors.key-missing.body", "'{}'"}}},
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
    if (first.rewrite.prefix != second.rewrite.prefix || first.rewrite.to != second.rewrite.to) return "rewrite";
    if (first.match.exact_host != second.match.exact_host || first.match.exact_path != second.match.exact_path)
        return "match";
    for (std::size_t i = 0; i < std::min(first.policy_values.size(), second.policy_values.size()); ++i) {
        if (first.policy_values[i].value != second.policy_values[i].value) return first.policy_values[i].key;
    }
    return first.policy_values.size() == second.policy_values.size() ? "" : "policy";
}

/// Returns an empty string if setting `path` to `value` is equivalent to omitting it, or else the mismatch.
std::string default_mismatch(const std::string& path, const std::string& value) {
    const auto without = minimal_configuration(path);
    const auto with = SettingsTree(without).set(path, value).yaml();
    if (const auto errors = load_errors(with); !errors.empty()) return errors;
    return first_difference(load_valid(without.yaml()), load_valid(with));
}

/// Sets `path` to `value` and returns the first error about that setting or its items, or an empty string.
std::string first_error(std::string path, const std::string& value) {
    const auto yaml = minimal_configuration(path).set(path, value).yaml();
    for (auto at = path.find("[]"); at != std::string::npos; at = path.find("[]")) path.insert(at + 1, "0");
    for (const auto& error : oncegate::config::load_text(yaml, "config.yaml", no_variables).errors) {
        for (const auto* separator : {":", "["}) {
            if (error.message.starts_with(path + separator)) return error.message;
        }
    }
    return "";
}

/// Removes the argument or the optional mark from each keyword, as in `header:NAME` or `caller?`.
std::set<std::string> keyword_names(const std::vector<std::string>& keywords) {
    std::set<std::string> names;
    for (const auto& keyword : keywords) names.insert(keyword.substr(0, keyword.find_first_of(":?,")));
    return names;
}

}  // namespace

TEST_CASE("the loader reads every defined setting") {
    for (const auto& entry : all_definitions()) {
        CAPTURE(entry.first);
        CHECK(first_error(entry.first, "[[{}]]") != "");
    }
}

TEST_CASE("oncegate.yaml contains every defined setting") {
    const auto example = read_source_file("config/oncegate.yaml");
    for (const auto& entry : all_definitions()) {
        const std::string name(entry.second->key);
        CAPTURE(entry.first);
        CHECK((example.find(" " + name + ":") != std::string::npos ||
               example.find("\n" + name + ":") != std::string::npos));
    }
}

TEST_CASE("defined keywords are those that the loader suggests") {
    for (const auto& entry : all_definitions()) {
        const auto& type = entry.second->type;
        // The loader suggests a list only if there is a choice.
        if (type.scalar != ValueType::Scalar::keyword || type.keyword_list().size() == 1) continue;
        std::string value = "zzzzzzzz";
        if (type.shape == ValueType::Shape::list) value = "[" + value + "]";
        const bool is_named = type.shape == ValueType::Shape::by_name;
        const auto error = first_error(is_named ? entry.first + ".a" : entry.first, value);
        CAPTURE(entry.first, error);
        const std::string marker = "expected one of ";
        REQUIRE(error.find(marker) != std::string::npos);
        std::istringstream list(error.substr(error.find(marker) + marker.size()));
        const std::vector<std::string> suggested(std::istream_iterator<std::string>(list), {});
        CHECK(keyword_names(suggested) == keyword_names(type.keyword_list()));
    }
}

TEST_CASE("defined defaults match the loader's defaults") {
    std::size_t count = 0;
    for (const auto& entry : all_definitions()) {
        const auto& if_absent = entry.second->if_absent;
        if (if_absent.kind != Default::Kind::value) continue;
        CAPTURE(entry.first, if_absent.text);
        CHECK(default_mismatch(entry.first, std::string(if_absent.text)) == "");
        ++count;
    }
    CHECK(count > 80);
}

TEST_CASE("an incorrect default is detected") {
    for (const auto& [path, value] : Settings{{"server.limits.in_flight", "10001"},
                                              {"store.cache.max_age", "3s"},
                                              {"upstreams.NAME.health.interval", "6s"},
                                              {"routes[].cors.max_age", "11m"},
                                              {"routes[].idempotency.completer.attempts", "6"},
                                              {"tracing.sample", "0.5"}}) {
        CAPTURE(path);
        CHECK(default_mismatch(path, value) != "");
    }
}

}  // namespace reference_test
