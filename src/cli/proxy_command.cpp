#include "cli/proxy_command.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <boost/algorithm/string/replace.hpp>
#include <cstdlib>
#include <map>
#include <set>

#include "base/text/ascii.hpp"
#include "cli/admin_client.hpp"
#include "cli/serve.hpp"
#include "config/addresses.hpp"
#include "config/load/load.hpp"

namespace oncegate::cli {

namespace {

struct ProxyOptions {
    std::string to;
    std::string listen = "127.0.0.1:8080";
    std::string store = config::Store().url;
    std::string admin = config::Admin().bind;
    std::string token_file;
    bool wants_token = false;         ///< The option or its variable is present, even if it is empty.
    std::vector<std::string> labels;  ///< each in the form NAME=SOURCE
    std::vector<std::string> abandon_keys;
};

/// An option, its environment variable, and the path of the setting that receives its value.
struct ProxyFlag {
    const char* name;
    const char* variable;
    const char* setting;

    std::string text() const { return fmt::format("{} ({})", name, variable); }
};

constexpr ProxyFlag to_flag{"--to", "ONCEGATE_TO", "upstreams.app.servers[0]"};
constexpr ProxyFlag listen_flag{"--listen", "ONCEGATE_LISTEN", "server.listeners[0].bind"};
constexpr ProxyFlag store_flag{"--store", "ONCEGATE_STORE", "store.url"};
constexpr ProxyFlag admin_flag{"--admin", admin_variable, "admin.bind"};
constexpr ProxyFlag token_flag{"--token-file", token_file_variable, "admin.token_file"};
constexpr ProxyFlag label_flag{"--label", "ONCEGATE_LABEL", "routes[0].idempotency.record.labels"};
constexpr ProxyFlag abandon_flag{"--abandon-keys", "ONCEGATE_ABANDON_KEYS", "store.abandon_keys"};

/// The route `api` has the name and the policy of config/sidecar.yaml, so that its records remain valid when an
/// operator changes to that file. The limits are higher, because the operator cannot adjust them here: each WebSocket
/// and event stream holds an upstream connection, and the service has its own limit for uploads. `body_idle`
/// also bounds a stalled upload and the time for which a stalled response keeps its key in flight, so it is lower on
/// the route `api`.
///
/// The loader expands variables after it has parsed the document, and only once. An option's value therefore cannot add
/// settings or read the process environment. `:-` lets the loader treat an empty option as a blank setting.
constexpr std::string_view proxy_document = R"(
server:
  listeners:
    - bind: ${LISTEN:-}
  limits: { request_body: 1GiB }
admin:
  bind: ${ADMIN:-}
  token_file: ${TOKEN_FILE:-}
store:
  url: ${STORE}
  required: true
  abandon_keys: [@ABANDON_KEYS@]
log:
  format: ${LOG_FORMAT}
upstreams:
  app:
    servers: ["${TO}"]
    timeouts: { response: 60s }
    pool: { max_connections: 10000 }
routes:
  - name: api
    match: { methods: [POST, PUT, PATCH, DELETE], path: /** }
    upstream: app
    timeouts: { body_idle: 5m }
    idempotency:
      key: { syntax: any, required: false }
      scope: [route, "caller?"]
      in_flight: { action: wait, wait: 5s }
      record: { labels: { @LABELS@ } }
  - name: everything-else
    match: { path: /** }
    upstream: app
    upgrade: true
    timeouts: { body_idle: 1h }
)";

using ProxyVariables = std::map<std::string, std::string>;

/// Returns the entries of `record.labels` and adds their sources to `variables`. A name becomes part of the document,
/// so its characters are checked here. The loader applies the remaining rules.
Result<std::string, Error> label_entries(const std::vector<std::string>& labels, ProxyVariables& variables) {
    std::string entries;
    for (const auto& label : labels) {
        std::string_view source = label;
        const auto name =
            base::take_while(source, [](char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_'; });
        if (name.empty() || !base::consume(source, '='))
            return Error{"expected NAME=SOURCE, such as order=json:/order_id; NAME consists of a-z, 0-9 and _"};
        if (!variables.emplace(fmt::format("LABEL_{}", name), source).second)
            return Error{fmt::format("the name '{}' is used twice", name)};
        entries += fmt::format(R"({0}"{1}": "${{LABEL_{1}:-}}")", entries.empty() ? "" : ", ", name);
    }
    return {boost::system::in_place_value, entries};
}

/// Replaces the paths of settings in a message of the loader with the options that set them.
std::string with_flag_names(std::string message) {
    boost::replace_all(message, std::string(label_flag.setting) + '.', label_flag.text() + ": ");
    for (const auto& flag : {to_flag, listen_flag, store_flag, admin_flag, token_flag, label_flag, abandon_flag})
        boost::replace_all(message, flag.setting, flag.text());
    return message;
}

/// Converts the URL that `oncegate keys` accepts in ONCEGATE_ADMIN to a listen address. Other values are unchanged.
std::string admin_bind(std::string_view value) {
    if (!value.starts_with("http://")) return std::string(value);
    value.remove_prefix(std::string_view("http://").size());
    if (value.ends_with('/')) value.remove_suffix(1);
    return boost::replace_first_copy(std::string(value), "localhost:", "127.0.0.1:");
}

std::optional<config::Config> load_proxy_config(const ProxyOptions& options, bool on_terminal,
                                                std::vector<std::string>& errors) {
    const auto fail = [&errors](const std::string& message) {
        errors.push_back("oncegate: " + message);
        return std::nullopt;
    };
    if (options.to.empty()) return fail(to_flag.text() + " is required, as in --to http://127.0.0.1:3000");
    // If a secret is missing, replicas must not fall back to separate SQLite stores.
    if (options.store.empty()) return fail(store_flag.text() + " is empty; set a URL, or unset it to use SQLite");
    if (options.wants_token && options.token_file.empty())
        return fail(token_flag.text() + " is empty; set a file, or unset it to run without a token");
    const auto admin = admin_bind(options.admin);
    // The loader would report this conflict with a line number.
    if (config::binds_overlap(options.listen, admin))
        return fail(fmt::format("{} and {} must have different ports", listen_flag.text(), admin_flag.text()));
    ProxyVariables variables{
        {"TO", options.to}, {"LISTEN", options.listen},         {"STORE", options.store},
        {"ADMIN", admin},   {"TOKEN_FILE", options.token_file}, {"LOG_FORMAT", on_terminal ? "text" : "json"}};
    const auto labels = label_entries(options.labels, variables);
    if (!labels) return fail(fmt::format("{}: {}", label_flag.text(), labels.error().message));
    auto document = boost::replace_first_copy(std::string(proxy_document), "@LABELS@", *labels);
    std::string abandon_keys;
    for (const auto& entry : options.abandon_keys) {
        const auto variable = fmt::format("ABANDON_{}", variables.size());
        variables.emplace(variable, entry);
        abandon_keys += fmt::format(R"("${{{}:-}}", )", variable);
    }
    boost::replace_first(document, "@ABANDON_KEYS@", abandon_keys);
    auto loaded = config::load_text(document, "", [&](const std::string& name) { return variables.at(name); });
    for (const auto& error : loaded.errors) fail(with_flag_names(error.message));
    return std::move(loaded.config);
}

std::string describe_proxy_failure(const server::StartupError& error) {
    using Subject = server::StartupError::Subject;
    auto message = with_flag_names(error.what());
    const auto with_hint = [&message](std::string_view subject, const ProxyFlag& flag) {
        return fmt::format("{}\nTo use another {}, set {} or {}.", message, subject, flag.name, flag.variable);
    };
    switch (error.subject) {
        case Subject::listener: return with_hint("address", listen_flag);
        case Subject::admin: return with_hint("address", admin_flag);
        case Subject::store: return with_hint("store", store_flag);
        case Subject::other: break;
    }
    return message;
}

constexpr const char* proxy_footer = R"(Examples:
  oncegate proxy --to http://127.0.0.1:3000
  oncegate proxy --to http://127.0.0.1:3000 --label order=json:/order_id
  oncegate proxy --to http://app:3000 --listen 0.0.0.0:8080 --store postgresql://oncegate@db/oncegate
  ONCEGATE_TO=http://127.0.0.1:3000 oncegate proxy

POST, PUT, PATCH and DELETE requests with an Idempotency-Key header are forwarded at most once.
All other requests pass through. For other policies, write a file with `oncegate init`.)";

}  // namespace

void add_proxy_command(CLI::App& program, int& exit_code) {
    // The callback shares ownership of the options, because it runs after this function returns.
    const auto options = std::make_shared<ProxyOptions>();
    auto* command = program.add_subcommand("proxy", "Protect one service without a configuration file");
    const auto add = [command](const ProxyFlag& flag, auto& value, const char* type, const char* help) {
        return command->add_option(flag.name, value, help)->envname(flag.variable)->type_name(type);
    };
    add(to_flag, options->to, "URL",
        "Service to protect: http://HOST:PORT, https://HOST:PORT or unix:/PATH (required)");
    add(listen_flag, options->listen, "ADDR", "Address for clients")->capture_default_str();
    add(store_flag, options->store, "URL", "Store for the records: sqlite:PATH or postgresql://USER@HOST/DATABASE")
        ->capture_default_str();
    add(label_flag, options->labels, "NAME=SOURCE", "Value to store with each record (repeatable or comma-separated)")
        ->delimiter(',')
        ->allow_extra_args(false);
    add(admin_flag, options->admin, "ADDR", "Address of the admin API and the console")->capture_default_str();
    add(token_flag, options->token_file, "FILE",
        "File with the admin token; required unless --admin is a loopback address");
    add(abandon_flag, options->abandon_keys, "ROUTE@CODE",
        "Acknowledge a refused change of the routes in the store (repeatable or comma-separated)")
        ->delimiter(',')
        ->allow_extra_args(false);
    command->footer(proxy_footer);
    command->callback([command, options, &exit_code] {
        // CLI11 ignores a variable that is set but empty.
        if (command->count(store_flag.name) == 0 && std::getenv(store_flag.variable) != nullptr) options->store.clear();
        options->wants_token = command->count(token_flag.name) > 0 || std::getenv(token_flag.variable) != nullptr;
        const bool on_terminal = ::isatty(STDOUT_FILENO) == 1 && ::isatty(STDERR_FILENO) == 1;
        const auto load = [&](std::vector<std::string>& errors) {
            return load_proxy_config(*options, on_terminal, errors);
        };
        exit_code = run_server({"oncegate", load, describe_proxy_failure});
    });
}

}  // namespace oncegate::cli
