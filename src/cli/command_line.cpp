#include "cli/command_line.hpp"

#include <CLI/CLI.hpp>
#include <iostream>

#include "cli/config_commands.hpp"
#include "cli/demo/upstream.hpp"
#include "cli/exit_code.hpp"
#include "cli/health.hpp"
#include "cli/keys_command.hpp"
#include "cli/serve.hpp"
#include "server/version.hpp"

namespace oncegate::cli {

namespace {

constexpr const char* footer =
    "Exit codes: 0 fine, 1 bad input (configuration, arguments), 2 could not run (port taken, store unreachable).";

void add_config_option(CLI::App& command, std::string& file) {
    command.add_option("-c,--config", file, "the configuration file")->required()->type_name("FILE");
}

CLI::App* add_health(CLI::App& program, HealthOptions& options) {
    auto* health = program.add_subcommand("health", "ask a running proxy whether it takes requests; exit code 0 or 1");
    auto* file = health->add_option("-c,--config", options.config_file, "finds the admin listener in this file");
    file->type_name("FILE");
    health->add_option("--admin", options.admin, "where the admin listener is")
        ->capture_default_str()
        ->type_name("URL")
        ->excludes(file);
    const auto liveness = [&options](std::int64_t) { options.subject = HealthOptions::Subject::liveness; };
    health->add_flag("--live", liveness, "ask only whether the process runs, whatever its store does");
    return health;
}

}  // namespace

int run(int argc, char** argv) {
    CLI::App program("Oncegate: an HTTP reverse proxy that makes retries safe.", "oncegate");
    program.set_version_flag("--version", std::string("oncegate ") + server::version());
    program.require_subcommand(1);
    program.footer(footer);

    std::string config_file;
    std::string method;
    std::string url;
    std::vector<std::string> headers;
    std::string bind = "127.0.0.1:9000";
    bool print_only = false;
    int exit_code = exit_ok;

    auto* serve = program.add_subcommand("serve", "run the proxy in the foreground");
    add_config_option(*serve, config_file);
    auto* check = program.add_subcommand("check", "validate a configuration file and print every error");
    add_config_option(*check, config_file);
    auto* explain =
        program.add_subcommand("explain", "print the route and the complete policy that a request would meet");
    add_config_option(*explain, config_file);
    explain->add_option("METHOD", method, "POST, say")->required();
    explain->add_option("URL", url, "http://host/path?query or /path")->required();
    explain->add_option("-H,--header", headers, "a header line, 'Name: value'; may be repeated")->type_name("LINE");
    auto* migrate = program.add_subcommand("migrate", "bring the store's schema up to date");
    add_config_option(*migrate, config_file);
    migrate->add_flag("--print", print_only, "show the SQL and change nothing");
    HealthOptions health_options;
    const auto* health = add_health(program, health_options);
    add_keys_command(program, exit_code);
    auto* demo = program.add_subcommand("demo-upstream", "a small payments API for trying things out");
    demo->add_option("--bind", bind, "address to listen on")->capture_default_str()->type_name("ADDR");

    try {
        program.parse(argc, argv);
    } catch (const CLI::ParseError& error) {
        return program.exit(error) == 0 ? exit_ok : exit_bad_input;  // CLI11 has its own exit codes
    }
    if (*serve) return run_serve(config_file);
    if (*check) return run_check(config_file);
    if (*explain) return run_explain(config_file, method, url, headers);
    if (*migrate) return run_migrate(config_file, print_only ? Migration::print : Migration::apply);
    if (*health) return run_health(health_options);
    if (*demo) return run_demo_upstream(bind, std::cout);
    return exit_code;  // `keys` runs in a parser callback
}

}  // namespace oncegate::cli
