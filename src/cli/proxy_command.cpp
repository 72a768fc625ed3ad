// `oncegate proxy`: protects one service without a configuration file. The command builds a configuration from its
// options and runs the same server as `oncegate serve`. Each `--name` has its own SQLite file or PostgreSQL schema, so
// that services share neither records nor queues nor admin operations.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <boost/algorithm/string/replace.hpp>
#include <cstdlib>
#include <filesystem>
#include <iostream>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "base/endpoint.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "base/text/fold.hpp"
#include "cli/admin_client.hpp"
#include "cli/commands.hpp"
#include "cli/listener_history.hpp"
#include "cli/serve.hpp"
#include "cli/store_names.hpp"
#include "config/addresses.hpp"
#include "config/yaml/document.hpp"
#include "core/key/syntax.hpp"
#include "routing/load.hpp"
#include "routing/warnings.hpp"

namespace oncegate::cli {

namespace {

/// Removes the password and other secrets from a PostgreSQL URL. Returns nullopt if it is unclear where they end.
std::optional<std::string> without_secrets(std::string_view url) {
    auto query = url;
    std::string result(base::take_until(query, '?'));
    if (query.contains('@')) return std::nullopt;
    const auto colon = result.find(':', result.find("//"));
    if (const auto at_sign = result.rfind('@'); at_sign != std::string::npos && colon < at_sign)
        result.erase(colon, at_sign - colon);
    for (char separator = '?'; !query.empty();) {
        const auto parameter = base::take_until(query, '&');
        const auto name = base::fold(parameter.substr(0, parameter.find('=')));
        if (name.ends_with("password") || name.ends_with("secret") || name.starts_with("scram_")) continue;
        result.append(1, std::exchange(separator, '&')).append(parameter);
    }
    return result;
}

struct ProxyOptions {
    std::string to;
    std::string listen = "127.0.0.1:8080";
    std::string admin = config::Admin().bind;
    std::optional<std::string> name;
    std::optional<std::string> store;
    std::optional<std::string> token_file;
    std::optional<std::string> identify;  ///< In the form PATH#POINTER, with any number of pointers.
    std::vector<std::string> labels;      ///< Each in the form NAME=SOURCE.
    std::vector<std::string> settings;    ///< Each in the form PATH=VALUE.
    std::vector<std::string> receipts;    ///< Path patterns.
    bool rewrite_host = false;
    bool outgoing = false;
    bool observe = false;
    bool print_config = false;

    bool has_setting(std::string_view prefix) const {
        return std::ranges::any_of(settings, [&](const auto& setting) { return setting.starts_with(prefix); });
    }
};

/// An option, its environment variable, and the path of the setting that receives its value, if there is one.
struct ProxyFlag {
    const char* name;
    const char* variable;
    const char* setting;

    std::string text() const { return fmt::format("{} ({})", name, variable); }
};

constexpr ProxyFlag to_flag{"--to", "ONCEGATE_TO", "upstreams.app.servers[0]"};
constexpr ProxyFlag listen_flag{"--listen", "ONCEGATE_LISTEN", "server.listeners[0].bind"};
constexpr ProxyFlag name_flag{"--name", "ONCEGATE_NAME", "store.schema"};
constexpr ProxyFlag store_flag{"--store", "ONCEGATE_STORE", "store.url"};
constexpr ProxyFlag admin_flag{"--admin", admin_variable, "admin.bind"};
constexpr ProxyFlag token_flag{"--token-file", token_file_variable, "admin.token_file"};
constexpr ProxyFlag label_flag{"--label", "ONCEGATE_LABEL", "routes[0].idempotency.record.labels"};
constexpr ProxyFlag identify_flag{"--identify", "ONCEGATE_IDENTIFY", "routes[0].idempotency.credentials.identity"};
constexpr ProxyFlag receipts_flag{"--receipts", "ONCEGATE_RECEIPTS", nullptr};

/// The route `api` has the name and the policy of config/sidecar.yaml, so that its records remain valid when an
/// operator changes to that file.
constexpr std::string_view proxy_defaults = R"(
server:
  listeners: []
store:
  required: true
upstreams:
  app:
    servers: []
routes:
  - name: api
    match: { methods: [POST, PUT, PATCH, DELETE], path: /** }
    upstream: app
    idempotency: {}
  - name: everything-else
    match: { path: /** }
    upstream: app
)";

/// With --observe, the service's own limits and timeouts should apply first.
constexpr std::string_view observe_defaults = R"(
server:
  listeners: []
  limits: { min_body_rate: 0 }
  timeouts: { body_idle: 1h }
store:
  url: none
upstreams:
  app:
    servers: []
    timeouts: { response: 1h, idle: 1h }
    ejection: { failures: 0 }
routes:
  - name: api
    match: { path: /** }
    upstream: app
    forwarding_headers: false
    limits: { request_body: 1024GiB }
    idempotency: { mode: "off" }
)";

/// Replaces the paths of settings in a message of the loader with the options that set them.
std::string with_flag_names(std::string message) {
    boost::replace_all(message, std::string(label_flag.setting) + '.', label_flag.text() + ": ");
    boost::replace_all(message, std::string(identify_flag.setting) + '.', identify_flag.text() + ": ");
    for (const auto& flag : {to_flag, listen_flag, store_flag, admin_flag, token_flag, label_flag, identify_flag})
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

/// Rejects the options whose errors the loader would miss, or would report with a line number. Returns the server.
Result<base::Endpoint, Error> check_options(const ProxyOptions& options) {
    if (options.to.empty()) return Error{to_flag.text() + " is required, as in --to http://127.0.0.1:3000"};
    // If a secret is missing, replicas must not fall back to separate SQLite stores.
    if (options.store == "") return Error{store_flag.text() + " is empty; set a URL, or unset it to use SQLite"};
    if (options.token_file == "")
        return Error{token_flag.text() + " is empty; set a file, or unset it to run without a token"};
    if (options.observe && (!options.labels.empty() || options.store || options.identify)) {
        const auto& other = options.store ? store_flag : options.identify ? identify_flag : label_flag;
        return Error{"--observe (ONCEGATE_OBSERVE) protects and stores nothing, so it conflicts with " + other.text()};
    }
    if (!options.receipts.empty() && options.observe)
        return Error{receipts_flag.text() + " cannot be combined with --observe; use a configuration file"};
    if (options.identify && !options.identify->contains("#/"))
        return Error{identify_flag.text() + ": expected PATH#POINTER, such as '/api/v1/user#/id'"};
    if (options.name && !schema_of_name(*options.name))
        return Error{name_flag.text() + " must consist of 1 to 54 lower-case letters, digits and hyphens"};
    if (config::binds_overlap(options.listen, admin_bind(options.admin)))
        return Error{fmt::format("{} and {} must have different ports", listen_flag.text(), admin_flag.text())};
    auto server = config::parse_server(options.to);
    if (!server) return base::Endpoint();  // The loader reports the error.
    // Without Via, the loop would not be detected at run time.
    const auto listener = config::parse_server(
        "http://" + (options.listen.starts_with(':') ? "localhost" + options.listen : options.listen));
    if ((options.outgoing || options.observe) && listener && default_name(*listener) == default_name(*server))
        return Error{fmt::format("{} must not be the address of {}", to_flag.text(), listen_flag.text())};
    return server;
}

/// Returns each of `patterns` with and without a trailing slash, which frameworks pass to the same handler.
std::vector<std::string> with_slash_variants(const std::vector<std::string>& patterns) {
    std::vector<std::string> variants;
    const auto add = [&](const std::string& pattern) {
        if (!std::ranges::contains(variants, pattern)) variants.push_back(pattern);
    };
    for (const auto& pattern : patterns) {
        add(pattern);
        if (pattern.size() > 1 && !pattern.ends_with("/**"))
            add(pattern.ends_with('/') ? pattern.substr(0, pattern.size() - 1) : pattern + '/');
    }
    return variants;
}

/// The configuration that the options describe.
class ProxyDocument {
 public:
    /// Builds and validates the configuration.
    Result<void, Error> build(const ProxyOptions& options) {
        const auto server = check_options(options);
        if (!server) return server.error();
        add_options(options);
        if (auto added = add_labels(options.labels); !added) return added;
        for (const auto& setting : options.settings) {
            if (auto added = add_setting(setting); !added) return added;
        }
        if (auto added = add_store_defaults(options, *server); !added) return added;
        return add_receipt_routes(with_slash_variants(options.receipts));
    }

    /// Loads the same text that print() writes. Each error names the option that caused it.
    std::optional<config::Config> load(std::vector<std::string>& errors) const {
        const auto text = document_.text();
        auto loaded =
            routing::load_text(text.yaml, "", [](const std::string&) { return std::optional<std::string>(); });
        for (const auto& error : loaded.errors) {
            const auto origin = error.line - 1 < text.origins.size() ? text.origins[error.line - 1] : 0;
            auto message = with_flag_names(error.message);
            if (origin > 0) {
                const auto path = set_paths_[origin - 1] + ": ";
                message = "--set " + (error.message.starts_with(path) ? "" : path) + error.message;
            }
            if (message == error.message && !set_paths_.empty()) message.insert(0, "--set: ");
            errors.push_back(std::move(message));
        }
        return std::move(loaded.config);
    }

    /// Returns the SQLite file, if it is in the state directory, and an empty path otherwise.
    const std::filesystem::path& state_file() const { return state_file_; }

    /// Writes a configuration file that selects the same store from any directory and contains no database password.
    void print(std::ostream& out) {
        out << "# Created by `oncegate proxy --print-config`. Run it with `oncegate serve -c FILE`.\n";
        const auto* node = store_setting("url");
        auto url = node == nullptr ? "" : boost::replace_all_copy(node->text, "$${", "${");
        std::error_code ignored;
        if (url.starts_with("sqlite:")) {
            set_text(store_flag.setting, "sqlite:" + std::filesystem::absolute(url.substr(7), ignored).string());
        } else if (const auto shown = without_secrets(url); shown != url) {
            if (shown && config::process_environment()(store_flag.variable) != url) {
                out << "# The database password was omitted. Supply it in PGPASSWORD, ~/.pgpass or store.url_file.\n";
                set_text(store_flag.setting, *shown);
            } else {
                auto& entries =
                    std::ranges::find(document_.root().entries, "store", &config::Node::Entry::key)->value.entries;
                std::ranges::find(entries, "url", &config::Node::Entry::key)->value.text = "${ONCEGATE_STORE}";
            }
        }
        out << document_.text().yaml << std::flush;
    }

 private:
    // These two functions ignore errors. They fail only if --set has replaced a section with an invalid value, which
    // the loader reports.
    void set_text(std::string_view path, std::string_view text) {
        (void)document_.set(path, config::string_value(text));
    }
    void set_yaml(std::string_view path, std::string_view yaml) {
        (void)document_.set(path, *config::parse_value(yaml));
    }

    const config::Node* store_setting(std::string_view key) {
        const auto* store = document_.root().find("store");
        return store == nullptr ? nullptr : store->find(key);
    }

    void add_options(const ProxyOptions& options) {
        const auto defaults = config::parse_value(options.observe ? observe_defaults : proxy_defaults);
        for (const auto& entry : defaults->entries) (void)document_.set(entry.key, entry.value);
        set_text(to_flag.setting, options.to);
        set_text(listen_flag.setting, options.listen);
        set_text(admin_flag.setting, admin_bind(options.admin));
        if (options.token_file) set_text(token_flag.setting, *options.token_file);
        if (options.store) set_text(store_flag.setting, *options.store);
        set_yaml("log.format", ::isatty(STDOUT_FILENO) == 1 && ::isatty(STDERR_FILENO) == 1 ? "text" : "json");
        if (options.observe && !config::is_h2c(options.to) && !options.has_setting("upstreams.app.protocol=http2"))
            set_yaml("routes[0].upgrade", "true");
        if (options.rewrite_host || options.outgoing) {
            set_yaml("routes[0].host", "upstream");
            if (!options.observe) set_yaml("routes[1].host", "upstream");
        }
        if (options.observe) return;
        // The settings of a route would override the inherited ones, such as the location of the key.
        if (!options.has_setting("routes[0].idempotency.preset=") &&
            !options.has_setting("routes[0].idempotency.policy="))
            add_policy(options);
        if (options.identify) add_identity_lookup(*options.identify);
        if (!options.outgoing) return;
        // The only client is the operator's application, so a new token must not start a new scope and execute again.
        set_yaml("routes[0].idempotency.scope", "[route]");
        for (const std::string route : {"routes[0]", "routes[1]"}) set_yaml(route + ".forwarding_headers", "false");
    }

    /// Writes out the preset `lenient`, because --set can change or remove only what the document contains.
    void add_lenient_settings() {
        set_yaml("routes[0].idempotency.key", "{ syntax: any, required: false }");
        for (std::size_t i = 0; i < core::key_headers.size(); ++i)
            set_yaml(fmt::format("routes[0].idempotency.key.from.any[{}]", i),
                     fmt::format("header:{}", core::key_headers[i]));
        set_yaml("routes[0].idempotency.in_flight", "{ action: wait, wait: 5s }");
    }

    void add_policy(const ProxyOptions& options) {
        if (options.has_setting("routes[0].idempotency.key") ||
            options.has_setting("routes[0].idempotency.in_flight")) {
            add_lenient_settings();
        } else {
            set_yaml("routes[0].idempotency.preset", "lenient");
        }
        // The client's Host names an instance of the proxy, and the service does not receive it.
        if (options.outgoing)
            set_yaml("routes[0].idempotency.fingerprint.include",
                     R"([method, path, query, "header:Content-Type?", operation, body])");
    }

    void add_identity_lookup(std::string_view text) {
        set_text(fmt::format("{}.get", identify_flag.setting), base::take_until(text, '#'));
        for (int index = 0; !text.empty(); ++index)
            set_text(fmt::format("{}.id[{}]", identify_flag.setting, index),
                     fmt::format("json:{}", base::take_until(text, '#')));
    }

    Result<void, Error> add_labels(const std::vector<std::string>& labels) {
        std::set<std::string_view> names;
        for (std::string_view source : labels) {
            const auto name =
                base::take_while(source, [](char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_'; });
            if (name.empty() || !base::consume(source, '='))
                return Error{label_flag.text() +
                             ": expected NAME=SOURCE, such as order=json:/order_id; NAME consists of a-z, 0-9 and _"};
            if (!names.insert(name).second)
                return Error{fmt::format("{}: the name '{}' is used twice", label_flag.text(), name)};
            set_text(fmt::format("{}.{}", label_flag.setting, name), source);
        }
        return {};
    }

    /// The errors repeat only the path, because the value can contain a password.
    Result<void, Error> add_setting(std::string_view setting) {
        const auto path = base::take_while(setting, [](char c) {
            return base::is_alpha(c) || base::is_digit(c) || std::string_view("_-.[]").contains(c);
        });
        if (path.empty() || !base::consume(setting, '='))
            return Error{"--set: expected PATH=VALUE, such as 'routes[0].idempotency.ttl=72h'"};
        set_paths_.emplace_back(path);
        auto value = config::parse_value(setting);
        const auto result = value ? document_.set(path, std::move(*value), set_paths_.size()) : value.error();
        if (!result) return Error{fmt::format("--set {}: {}", path, result.error().message)};
        return {};
    }

    /// Inserts a copy of the first route for each path, and names it after the path. The copies keep its ID, so that
    /// they find its records under any scope, and so that the admin API treats both spellings of a path as one route.
    /// They are made last, so that `--set routes[0]` applies to them too. The document must be valid.
    Result<void, Error> add_receipt_routes(const std::vector<std::string>& paths) {
        if (paths.empty()) return {};
        std::vector<std::string> errors;
        const auto id = load(errors).value().routes.at(0).id();
        auto& routes = std::ranges::find(document_.root().entries, "routes", &config::Node::Entry::key)->value.items;
        routes.insert(routes.begin(), paths.size(), config::Node(routes.at(0)));
        for (std::size_t i = 0; i < paths.size(); ++i) {
            const auto route = fmt::format("routes[{}].", i);
            set_text(route + "name", paths[i]);
            set_text(route + "id", id);
            set_text(route + "match.path", paths[i]);
            set_text(route + "match.exact", "path");  // Otherwise, a request for /orders.json would be rejected.
            set_yaml(route + "idempotency.receipts", "true");
        }
        if (load(errors)) return {};
        return Error{fmt::format("{}: {}", receipts_flag.text(), errors.front())};
    }

    /// Adds the SQLite file or the PostgreSQL schema of the name, unless the operator has chosen one.
    Result<void, Error> add_store_defaults(const ProxyOptions& options, const base::Endpoint& server) {
        if (store_setting("url") == nullptr && store_setting("url_file") == nullptr) {
            // The container image sets this variable, so that its store does not depend on --to.
            std::filesystem::path file = config::process_environment()("ONCEGATE_DB").value_or("");
            if (file.empty() || options.name) {
                const auto directory = state_directory();
                if (directory.empty())
                    return Error{"neither XDG_STATE_HOME nor HOME is an absolute path; set " + store_flag.text()};
                file = state_file_ = directory / (options.name.value_or(default_name(server)) + ".db");
            }
            set_text(store_flag.setting, "sqlite:" + file.string());
        }
        std::vector<std::string> errors;
        const auto loaded = load(errors);
        if (!loaded) return Error{fmt::format("{}", fmt::join(errors, "\noncegate: "))};
        if (!loaded->store.url.starts_with("postgres") || store_setting("schema") != nullptr) return {};
        if (!options.name) {
            return Error{name_flag.text() +
                         " is required with PostgreSQL, as in --name orders; give each service its own name, and all "
                         "replicas of a service the same name"};
        }
        set_text(name_flag.setting, *schema_of_name(*options.name));
        return {};
    }

    config::Document document_;
    std::vector<std::string> set_paths_;  ///< The paths of --set. The origin of a value is its index plus one.
    std::filesystem::path state_file_;
};

std::string describe_proxy_failure(const server::StartupError& error) {
    using Subject = server::StartupError::Subject;
    auto message = with_flag_names(error.what());
    const auto with_hint = [&message](std::string_view subject, const ProxyFlag& flag) {
        return fmt::format("{}\nTo use another {}, set {} or {}.", message, subject, flag.name, flag.variable);
    };
    switch (error.subject) {
        case Subject::listener: return with_hint("address", listen_flag);
        case Subject::admin: return with_hint("address", admin_flag);
        case Subject::store: return with_hint("store", store_flag) + " A new store does not have the earlier keys.";
        case Subject::other: break;
    }
    return message;
}

/// Returns a command line with the options of `command`, including those from the environment. If a value of --set can
/// be a secret, it returns a placeholder for the whole command, which a shell refuses to run.
std::string command_line(const CLI::App& command) {
    std::string line = "oncegate proxy";
    for (const auto* option : command.get_options()) {
        const auto name = option->get_name();
        if (option->get_expected() == 0) {
            if (option->count() > 0 && option->as<bool>()) line += ' ' + name;
            continue;
        }
        for (const auto& value : option->results()) {
            const auto path = value.substr(0, value.find('='));
            const bool is_public = path.contains(".idempotency.") || path.contains(".timeouts.");
            if (name == "--set" && !is_public) return "(your command)";
            const bool is_plain = std::ranges::all_of(value, [](char c) {
                return base::is_alpha(c) || base::is_digit(c) || std::string_view("-_.:/=").contains(c);
            });
            line += fmt::format(" {} {}", name, is_plain ? value : base::shell_quoted(value));
        }
    }
    return line;
}

int run_proxy(const ProxyOptions& options, const CLI::App& command) {
    ProxyDocument document;
    if (const auto built = document.build(options); !built) return fail(exit_bad_input, built.error().message);
    std::vector<std::string> errors;
    const auto config = document.load(errors).value();
    const auto& file = document.state_file();
    const auto remedy = "set XDG_STATE_HOME or " + store_flag.text();
    if (const auto created = create_private_directory(file.parent_path(), remedy); !created) {
        std::cerr << "oncegate: " << created.error().message << '\n';
        if (!options.print_config) return exit_runtime_error;
    }
    const ListenerHistory history(file, config.server.listeners.at(0).bind, options.outgoing);
    if (!file.empty() && !options.name) {
        if (const auto checked = history.check(command_line(command)); !checked)
            return fail(exit_bad_input, checked.error().message);
        warn_about_new_store(file);
    }
    if (!options.print_config) {
        return run_server({.name = "oncegate",
                           .load = [&](auto& messages) { return document.load(messages); },
                           .describe_failure = describe_proxy_failure,
                           .on_listening = [&] { history.save(); }});
    }
    for (const auto& warning : routing::warnings(config)) std::cerr << "oncegate: warning: " << warning << '\n';
    document.print(std::cout);
    return exit_ok;
}

/// Adds the settings in ONCEGATE_SET before those of --set. Lines separate them, because YAML values contain commas.
void add_environment_settings(ProxyOptions& options) {
    const auto variable = config::process_environment()("ONCEGATE_SET").value_or("");
    auto position = options.settings.begin();
    for (std::string_view lines = variable; !lines.empty();) {
        const auto line = base::trim_ows(base::take_until(lines, '\n'));
        if (!line.empty()) position = options.settings.emplace(position, line) + 1;
    }
}

constexpr const char* proxy_footer = R"(Examples:
  oncegate proxy --to http://127.0.0.1:3000
  oncegate proxy --to http://127.0.0.1:3000 --label order=json:/order_id --set 'routes[0].idempotency.ttl=72h'
  oncegate proxy --to http://127.0.0.1:3000 --identify '/api/v1/user#/id'
  oncegate proxy --to http://127.0.0.1:8055 --set server.errors=json
  oncegate proxy --to http://127.0.0.1:3000 --observe
  oncegate proxy --to http://127.0.0.1:3000 --receipts /payments
  oncegate proxy --to http://app:3000 --listen 0.0.0.0:8080 --name orders --store postgresql://oncegate@db/oncegate
  oncegate proxy --to https://orders.platform.example --rewrite-host
  oncegate proxy --to https://api.vendor.example --outgoing
  ONCEGATE_TO=http://127.0.0.1:3000 oncegate proxy

POST, PUT, PATCH and DELETE requests with an idempotency key header are forwarded at most once.
All other requests pass through.
To continue with a configuration file, add --print-config.)";

}  // namespace

std::optional<config::Config> load_proxy_store(std::optional<std::string> store, std::optional<std::string> name) {
    ProxyOptions options;
    options.to = "http://127.0.0.1:1";  // It is required, but does not affect an explicit store.
    options.store = store ? std::move(store) : config::process_environment()(store_flag.variable);
    options.name = name ? std::move(name) : config::process_environment()(name_flag.variable);
    add_environment_settings(options);
    ProxyDocument document;
    Result<void, Error> built = Error{"--config or " + store_flag.text() + " is required"};
    if (options.store || options.has_setting("store.url")) built = document.build(options);
    std::vector<std::string> errors;
    if (built) return document.load(errors);
    std::cerr << "oncegate: " << built.error().message << '\n';
    return std::nullopt;
}

void add_proxy_command(CLI::App& program, int& exit_code) {
    // The callback shares ownership of the options, because it runs after this function returns.
    const auto options = std::make_shared<ProxyOptions>();
    auto* command = program.add_subcommand("proxy", "Protect one service without a configuration file");
    const auto add = [command](const ProxyFlag& flag, auto& value, const char* type, const char* help) {
        return command->add_option(flag.name, value, help)->envname(flag.variable)->type_name(type);
    };
    add(to_flag, options->to, "URL", "Service to protect: an http://, https://, h2c:// or unix: URL (required)");
    add(listen_flag, options->listen, "ADDR", "Address for clients")->capture_default_str();
    command
        ->add_flag(
            "--rewrite-host", options->rewrite_host,
            "Send the Host of --to instead of the client's; a platform that routes by Host otherwise causes 404 or 508")
        ->envname("ONCEGATE_REWRITE_HOST");
    command
        ->add_flag(
            "--outgoing", options->outgoing,
            "Protect one application's calls to another API: send the Host of --to, and add no forwarding headers")
        ->envname("ONCEGATE_OUTGOING");
    command
        ->add_flag("--observe", options->observe,
                   "Protect nothing, and only find repeated writes for `oncegate report`")
        ->envname("ONCEGATE_OBSERVE");
    add(name_flag, options->name, "NAME",
        "Name of the service, which selects its SQLite file or PostgreSQL schema; required with PostgreSQL");
    add(store_flag, options->store, "URL",
        "Store for the records: sqlite:PATH or postgresql://USER@HOST/DATABASE; by default, a file in "
        "~/.local/state/oncegate");
    add(label_flag, options->labels, "NAME=SOURCE", "Value to store with each record (repeatable or comma-separated)")
        ->delimiter(',')
        ->allow_extra_args(false);
    add(identify_flag, options->identify, "PATH#POINTER",
        "Path at which the service describes a token's user, and the JSON pointer of the user's ID, so that a retry "
        "with "
        "a new token receives its response");
    add(receipts_flag, options->receipts, "PATH",
        "Path whose handlers save a receipt with once(), so that a request with an unknown outcome is sent again "
        "(repeatable or comma-separated)")
        ->delimiter(',')
        ->allow_extra_args(false);
    add(admin_flag, options->admin, "ADDR", "Address of the admin API and the console")->capture_default_str();
    add(token_flag, options->token_file, "FILE",
        "File with the admin token; required unless --admin is a loopback address");
    command
        ->add_option("--set", options->settings,
                     "Change any setting to a YAML value (repeatable, or one per line in ONCEGATE_SET)")
        ->type_name("PATH=VALUE")
        ->allow_extra_args(false);
    command->add_flag("--print-config", options->print_config, "Print the equivalent configuration file and exit");
    command->footer(proxy_footer);
    command->callback([command, options, &exit_code] {
        // CLI11 treats an empty option or variable as absent.
        for (const auto& [flag, value] : {std::pair{name_flag, &options->name},
                                          {store_flag, &options->store},
                                          {token_flag, &options->token_file}}) {
            if (!*value && (command->count(flag.name) > 0 || std::getenv(flag.variable) != nullptr)) value->emplace();
        }
        add_environment_settings(*options);
        exit_code = run_proxy(*options, *command);
    });
}

}  // namespace oncegate::cli
