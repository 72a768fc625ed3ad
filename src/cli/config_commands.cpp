#include "cli/config_commands.hpp"

#include <iostream>

#include "cli/exit_code.hpp"
#include "cli/explain_request.hpp"
#include "config/explain.hpp"
#include "config/load/load.hpp"
#include "config/schema/json_schema.hpp"
#include "config/warnings.hpp"
#include "proxy/config_snapshot.hpp"
#include "server/version.hpp"
#include "store/backend.hpp"

namespace oncegate::cli {

std::optional<config::Config> load_or_report(const std::string& file) {
    auto loaded = config::load_file(file, config::process_environment());
    for (const auto& error : loaded.errors) std::cerr << error.text() << '\n';
    return std::move(loaded.config);
}

int run_check(const std::string& file) {
    auto config = load_or_report(file);
    if (!config) return exit_bad_input;
    for (const auto& warning : config::warnings(*config)) std::cerr << file << ": warning: " << warning << '\n';
    telemetry::Metrics metrics(server::version());
    telemetry::Logger log(config->log);
    const auto snapshot = proxy::ConfigSnapshot::make(std::move(*config), metrics, log, nullptr);
    if (snapshot.has_error()) {
        std::cerr << file << ": " << snapshot.error().message << '\n';
        return exit_bad_input;
    }
    std::cout << file << ": configuration is valid\n";
    return exit_ok;
}

int run_schema() {
    std::cout << config::json_schema() << '\n' << std::flush;
    return std::cout ? exit_ok : exit_runtime_error;
}

int run_explain(const std::string& file, const std::string& method, const std::string& url,
                const std::vector<std::string>& headers) {
    const auto config = load_or_report(file);
    if (!config) return exit_bad_input;
    const auto request = make_explain_request(method, url, headers);
    if (!request) {
        std::cerr << "oncegate: " << request.error().message << '\n';
        return exit_bad_input;
    }
    std::cout << config::explain(*config, *request);
    return exit_ok;
}

int run_migrate(const std::string& file, Migration migration) {
    const auto config = load_or_report(file);
    if (!config) return exit_bad_input;
    std::unique_ptr<store::Database> database;
    try {
        database = store::open_database({config->store.url, config->store.schema, config->store.timeout});
    } catch (const std::exception& error) {
        std::cerr << "oncegate: store: " << error.what() << '\n';
        return exit_runtime_error;
    }
    if (migration == Migration::print) {
        std::cout << "-- Complete schema for an empty database. The store was not queried.\n"
                  << database->migration_sql();
        return exit_ok;
    }
    if (const auto migrated = database->migrate(); !migrated) {
        std::cerr << "oncegate: " << migrated.error().message << '\n';
        return exit_runtime_error;
    }
    if (const auto path = database->created_path(); !path.empty())
        std::cout << "created a new database: " << path << '\n';
    std::cout << "the store schema is up to date\n";
    return exit_ok;
}

}  // namespace oncegate::cli
