#include "config/load/load.hpp"

#include <algorithm>

#include "config/load/routes.hpp"
#include "config/load/server.hpp"
#include "config/load/store.hpp"
#include "config/load/upstreams.hpp"
#include "config/yaml/parser.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"

namespace oncegate::config {

namespace {

bool requests_certificate(const Listener& listener) {
    return listener.tls && listener.tls->client_auth != base::ClientAuth::none;
}

void load_document(const Node& root, Config& config, Diagnostics& errors) {
    Section section(root, errors);
    const auto errors_before = errors.count();
    if (const Node* server = section.find("server")) load_server(*server, config.server, errors);
    const auto allow_client_cert =
        errors.count() != errors_before || std::ranges::any_of(config.server.listeners, requests_certificate);
    if (const Node* admin = section.find("admin")) load_admin(*admin, config.admin, errors);
    if (const Node* store = section.find("store")) load_store(*store, config.store, errors);
    if (const Node* upstreams = section.find("upstreams")) load_upstreams(*upstreams, config.upstreams, errors);
    NamedPolicies policies;
    if (const Node* named = section.find("policies")) policies = read_named_policies(*named, errors);
    if (const Node* routes = section.find("routes")) {
        load_routes(*routes, {config.upstreams, policies, allow_client_cert, config.server.limits}, config.routes,
                    errors);
    }
    if (const Node* log = section.find("log")) load_log(*log, config.log, errors);
    if (const Node* tracing = section.find("tracing")) load_tracing(*tracing, config.tracing.emplace(), errors);
    section.finish();
    check_binds(root, config.admin, errors);
}

}  // namespace

LoadResult load_text(std::string_view yaml, const std::string& file_name, const Environment& environment) {
    Diagnostics errors;
    Config config;
    if (auto root = parse_yaml(yaml, environment, errors)) {
        if (root->kind == Node::Kind::blank) {
            errors.add(SourceLocation{1, 1},
                       "the configuration is empty; the server, upstreams and routes sections are required");
        } else {
            load_document(*root, config, errors);
        }
    }
    LoadResult result;
    result.errors = errors.sorted(file_name);
    if (result.errors.empty()) result.config = std::move(config);
    return result;
}

LoadResult load_file(const std::string& path, const Environment& environment) {
    const auto yaml = read_file(path);
    if (!yaml) return {std::nullopt, {{path, 0, 0, "cannot read the configuration file: " + yaml.error().message}}};
    return load_text(*yaml, path, environment);
}

std::optional<std::string> read_admin_bind(const std::string& path, const Environment& environment) {
    Diagnostics ignored;
    const auto yaml = read_file(path);
    auto root = yaml ? parse_yaml(*yaml, environment, ignored) : std::nullopt;
    if (!root) return std::nullopt;
    Admin admin;
    if (const Node* node = root->find("admin")) load_admin(*node, admin, ignored);
    return admin.bind;
}

}  // namespace oncegate::config
