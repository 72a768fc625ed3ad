#include "cli/serve.hpp"

#include <sys/prctl.h>
#include <sys/resource.h>

#include <csignal>
#include <filesystem>
#include <iostream>

#include "cli/commands.hpp"
#include "cli/store_location.hpp"
#include "routing/load.hpp"

namespace oncegate::cli {

namespace {

/// Raises the open file limit to the hard limit, because each connection needs a file descriptor.
void raise_descriptor_limit() {
    rlimit limit{};
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
}

}  // namespace

int run_server(const ConfigSource& source) {
    // Disable core dumps regardless of system settings, because memory contains keys, responses and secrets.
    prctl(PR_SET_DUMPABLE, 0);
    std::signal(SIGHUP, SIG_IGN);  // Until the server handles this signal, a reload would end the process.
    std::vector<std::string> errors;
    auto config = source.load(errors);
    for (const auto& error : errors) std::cerr << error << '\n';
    if (!config) return exit_bad_input;
    raise_descriptor_limit();
    std::signal(SIGPIPE, SIG_IGN);  // Writing to a closed connection must return an error, not kill the process.
    std::signal(SIGXFSZ, SIG_IGN);  // The same applies to a write beyond RLIMIT_FSIZE.
    try {
        if (!source.file.empty()) {
            if (const auto located = check_store_location(config->store.url, source.file); !located)
                throw server::UnusableFile(located.error().message);
        }
        server::Server server(source.load, std::move(*config), source.file);
        if (source.on_listening) source.on_listening();
        return server.run() ? exit_ok : exit_runtime_error;
    } catch (const server::WaitInterrupted&) {
        return exit_ok;
    } catch (const server::UnusableFile& error) {
        std::cerr << source.name << ": " << error.what() << '\n';
        return exit_bad_input;
    } catch (const server::StartupError& error) {
        return fail(exit_runtime_error, source.describe_failure(error));
    } catch (const std::exception& error) {
        return fail(exit_runtime_error, error.what());
    }
}

int run_serve(const std::string& config_file) {
    const auto load = [&config_file](std::vector<std::string>& errors) {
        auto loaded = routing::load_file(config_file, config::process_environment());
        for (const auto& error : loaded.errors) errors.push_back(error.text());
        return std::move(loaded.config);
    };
    std::error_code ignored;  // The path is invalid only if loading fails too.
    return run_server({config_file, load, [](const server::StartupError& error) { return error.what(); },
                       std::filesystem::absolute(config_file, ignored).string()});
}

}  // namespace oncegate::cli
