// The check, schema, explain and migrate commands.

#include <fmt/format.h>

#include <iostream>

#include "base/text/time.hpp"
#include "cli/commands.hpp"
#include "cli/progress.hpp"
#include "cli/store_location.hpp"
#include "codec/http1/parser.hpp"
#include "config/load/load.hpp"
#include "config/schema/json_schema.hpp"
#include "http/target.hpp"
#include "proxy/config_snapshot.hpp"
#include "routing/explain.hpp"
#include "routing/load.hpp"
#include "routing/warnings.hpp"
#include "server/route_check.hpp"
#include "server/server.hpp"
#include "server/store_supervisor.hpp"
#include "store/backend.hpp"
#include "store/offline/import.hpp"

namespace oncegate::cli {
namespace {

std::chrono::milliseconds check_timeout(const config::Store& settings) {
    return std::min<std::chrono::milliseconds>(settings.timeout, std::chrono::seconds(5));
}

/// Connects to a PostgreSQL store and prints the warnings about its server.
std::optional<store::AccessError> check_database(const std::string& file, const config::Store& settings) {
    try {
        const auto database = store::open_database({settings.url, settings.schema, check_timeout(settings)});
        if (auto error = database->find_access_error()) return error;
        for (const auto& warning : database->warnings()) std::cerr << file << ": warning: " << warning << '\n';
        return std::nullopt;
    } catch (const std::invalid_argument& error) {
        return store::AccessError{store::AccessError::Kind::refused, error.what()};
    }
}

/// Prints how the routes differ from those in the store. Returns false if an instance would refuse the change.
bool check_stored_routes(const std::string& file, const config::Config& next, telemetry::Metrics& metrics) {
    ProgressLine progress;
    const auto show_progress = [&](std::int64_t reached_ms) {
        progress.show(search_progress(reached_ms > 0 ? base::format_time(reached_ms) : "") +
                      " for the keys of changed routes...");
    };
    const auto verdict = server::preview_routes(next, check_timeout(next.store), metrics, show_progress);
    progress.clear();
    if (!verdict) {
        std::cout << file << ": notice: " << verdict.error().message << '\n';
        return true;
    }
    for (const auto& warning : verdict->warnings) std::cerr << file << ": warning: " << warning << '\n';
    if (!verdict->refusal.empty()) std::cerr << file << ": " << verdict->refusal << '\n';
    return verdict->refusal.empty();
}

/// Returns false if the store shows that the configuration is wrong. A store that cannot be inspected causes only a
/// notice, because the command also runs on machines that have neither the database nor its password.
bool check_store(const std::string& file, const config::Config& next, telemetry::Metrics& metrics) {
    const auto error = store::is_postgres(next.store.url) ? check_database(file, next.store) : std::nullopt;
    if (!error) return check_stored_routes(file, next, metrics);
    if (error->kind == store::AccessError::Kind::refused) {
        std::cerr << file << ": store: " << error->message << '\n';
        return false;
    }
    std::cout << file << ": notice: cannot compare the routes with those in the store: " << error->message << '\n';
    return true;
}

/// Calls check_store() for the configured store, or for those that a relative path selects in another directory.
bool check_stores(const std::string& file, config::Config next, telemetry::Metrics& metrics) {
    if (const auto located = check_store_location(next.store.url, file); !located)
        std::cout << file << ": notice: `serve` would not start here: " << located.error().message << '\n';
    const auto others = find_other_stores(next.store.url, file);
    if (others.empty()) return check_store(file, next, metrics);
    return std::ranges::all_of(others, [&](const OtherStore& other) {
        next.store.url = "sqlite:" + other.path;
        std::cout << file << ": notice: reading the store " << other.path << '\n' << std::flush;
        return check_store(file, next, metrics);
    });
}

}  // namespace

ExitCode fail(ExitCode code, std::string_view message) {
    std::cerr << "oncegate: " << message << '\n';
    return code;
}

std::optional<config::Config> load_or_report(const std::string& file) {
    auto loaded = routing::load_file(file, config::process_environment());
    for (const auto& error : loaded.errors) std::cerr << error.text() << '\n';
    return std::move(loaded.config);
}

int run_check(const std::string& file) {
    auto config = load_or_report(file);
    if (!config) return exit_bad_input;
    for (const auto& warning : routing::warnings(*config)) std::cerr << file << ": warning: " << warning << '\n';
    telemetry::Metrics metrics(server::version());
    telemetry::Logger log(config->log);
    const auto snapshot = proxy::ConfigSnapshot::make(*config, metrics, log, nullptr);
    if (snapshot.has_error()) {
        std::cerr << file << ": " << snapshot.error().message << '\n';
        return exit_bad_input;
    }
    if (!config->store.is_none() && !check_stores(file, *config, metrics)) return exit_bad_input;
    std::cout << file << ": configuration is valid\n";
    return exit_ok;
}

int run_schema() {
    std::cout << config::json_schema() << '\n';
    return exit_ok;
}

int run_explain(const std::string& file, const std::string& method, const std::string& url,
                const std::vector<std::string>& headers) {
    const auto config = load_or_report(file);
    if (!config) return exit_bad_input;
    const auto request = make_explain_request(method, url, headers);
    if (!request) return fail(exit_bad_input, request.error().message);
    std::cout << routing::explain(*config, *request);
    return exit_ok;
}

int run_migrate(const MigrateOptions& options) {
    const auto config = options.config_file.empty() ? load_proxy_store(options.store, options.name)
                                                    : load_or_report(options.config_file);
    if (!config) return exit_bad_input;
    if (options.from && config->store.url.starts_with("sqlite:"))
        return fail(exit_bad_input, "--from copies into the configured store, which must be PostgreSQL");
    if (options.from) {
        if (const auto valid = config::check_store_url(*options.from); !valid)
            return fail(exit_bad_input, "--from: " + valid.error().message);
    }
    if (!options.config_file.empty() && !options.print_only) {
        if (const auto located = check_store_location(config->store.url, options.config_file); !located)
            return fail(exit_bad_input, located.error().message);
    }
    try {
        const store::DatabaseOptions target{config->store.url, config->store.schema, config->store.timeout};
        const auto database = store::open_database(target);
        if (options.print_only) {
            std::cout << "-- Complete schema for an empty database. The store was not queried.\n"
                      << database->migration_sql();
            return exit_ok;
        }
        const auto report = [](const std::string& message) { std::cerr << "oncegate: " << message << '\n'; };
        server::wait_for_database(*database, target.timeout, report);
        if (const auto migrated = database->migrate(); !migrated)
            return fail(exit_runtime_error, migrated.error().message);
        if (const auto name = database->created_name(); !name.empty())
            std::cout << "created a new database: " << name << '\n';
        std::cout << "the store schema is up to date\n";
        if (!options.from) return exit_ok;
        const auto& schema = options.from_schema.empty() ? target.schema : options.from_schema;
        const auto conflicts = store::import_store({*options.from, schema, target.timeout}, target, std::cout);
        if (conflicts == 0) return exit_ok;
        return fail(
            exit_runtime_error,
            fmt::format(
                "conflicts: {}; both stores have a record for these keys, so their requests may have executed twice",
                conflicts));
    } catch (const std::exception& error) {
        return fail(exit_runtime_error, fmt::format("store: {}", error.what()));
    }
}

Result<http::RequestHead, Error> make_explain_request(const std::string& method, const std::string& url,
                                                      const std::vector<std::string>& headers) {
    std::string target = url;
    std::string host = "localhost";
    if (const auto scheme = url.find("://"); scheme != std::string::npos && url.find('/') > scheme) {
        if (!http::target_authority(url)) return Error{"the URL must begin with http://, https:// or /"};
        const auto path = url.find_first_of("/?#", scheme + 3);
        host = url.substr(scheme + 3, path - scheme - 3);
        target = path == std::string::npos ? "/" : url.substr(path);
        if (target.front() != '/') target.insert(0, "/");
    }
    target.resize(std::min(target.size(), target.find('#')));  // HTTP clients do not send the URL's #fragment.

    std::string lines;
    bool has_host = false;
    for (const auto& header : headers) {
        if (header.find_first_of("\r\n") != std::string::npos) return Error{"a header must not contain a line break"};
        has_host = has_host || base::iequals(header.substr(0, header.find(':')), "host");
        lines += header + "\r\n";
    }
    if (!has_host) lines = fmt::format("Host: {}\r\n{}", host, lines);
    const auto raw = fmt::format("{} {} HTTP/1.1\r\n{}\r\n", method, target, lines);
    codec::http1::Parser<true> parser(raw.size());
    const auto size = parser.parse_head(raw);
    if (!size) return Error{std::string(size.error().detail)};
    if (*size != raw.size()) return Error{"a header must not be empty"};
    return std::move(parser.head());
}

}  // namespace oncegate::cli
