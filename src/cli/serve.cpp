#include "cli/serve.hpp"

#include <sys/prctl.h>
#include <sys/resource.h>

#include <csignal>
#include <iostream>

#include "cli/config_commands.hpp"
#include "cli/exit_code.hpp"
#include "server/server.hpp"

namespace oncegate::cli {

namespace {

/// Raises the open file limit to the hard limit, because each connection needs a file descriptor.
void raise_descriptor_limit() {
    rlimit limit{};
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
}

/// Disables core dumps regardless of system settings, because memory contains keys, responses and secrets.
void disable_core_dumps() { prctl(PR_SET_DUMPABLE, 0); }

}  // namespace

int run_serve(const std::string& config_file) {
    disable_core_dumps();
    auto config = load_or_report(config_file);
    if (!config) return exit_bad_input;
    raise_descriptor_limit();
    std::signal(SIGPIPE, SIG_IGN);  // Writing to a closed connection must return an error, not kill the process.
    try {
        server::Server server(config_file, std::move(*config));
        server.run();
        return exit_ok;
    } catch (const server::UnusableFile& error) {
        std::cerr << config_file << ": " << error.what() << '\n';
        return exit_bad_input;
    } catch (const std::exception& error) {
        std::cerr << "oncegate: " << error.what() << '\n';
        return exit_runtime_error;
    }
}

}  // namespace oncegate::cli
