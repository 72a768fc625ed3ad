// Checks that every row in the tables of settings takes effect and appears in the example configuration.

#include <fstream>
#include <iterator>

#include "config/schema/definition.hpp"
#include "config/settings_tree.hpp"
#include "config/support.hpp"

namespace reference_test {

using namespace config_test;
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
    for (const auto* field : type.fields()) {
        auto path = prefix + std::string(field->key);
        all.emplace_back(path, field);
        if (field->type.shape == ValueType::Shape::list) path += "[]";
        if (field->type.shape == ValueType::Shape::by_name) path += ".NAME";
        if (field->type.shape == ValueType::Shape::by_problem_type) path += ".key-missing";
        // Named policies have the same definitions as `idempotency`.
        if (field->key != "policies") collect_definitions(field->type, path + ".", all);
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

/// Sets `path` to `value` and returns the first error about that setting or its items, or an empty string.
std::string first_error(std::string path, const std::string& value) {
    const auto yaml = minimal_configuration(path).set(path, value).yaml();
    for (auto at = path.find("[]"); at != std::string::npos; at = path.find("[]")) path.insert(at + 1, "0");
    for (const auto& error : oncegate::routing::load_text(yaml, "config.yaml", no_variables).errors) {
        for (const auto* separator : {":", "["}) {
            if (error.message.starts_with(path + separator)) return error.message;
        }
    }
    return "";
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

}  // namespace reference_test
