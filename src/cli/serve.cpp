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

/// Every connection is a descriptor: take as many as the system grants.
void raise_descriptor_limit() {
    rlimit limit{};
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
}

/// Keys, answers and secrets lie in memory: a crash leaves no core dump, whatever the system's settings are.
void disable_core_dumps() { prctl(PR_SET_DUMPABLE, 0); }

}  // namespace

int run_serve(const std::string& config_file) {
    disable_core_dumps();
    auto config = load_or_report(config_file);
    if (!config) return exit_bad_input;
    raise_descriptor_limit();
    std::signal(SIGPIPE, SIG_IGN);  // a client that is gone is an error code of the write
    try {
        server::Server server(config_file, std::move(*config));
        server.run();
        return exit_ok;
    } catch (const server::UnusableFile& file) {
        std::cerr << config_file << ": " << file.what() << '\n';
        return exit_bad_input;
    } catch (const std::exception& failure) {
        std::cerr << "oncegate: " << failure.what() << '\n';
        return exit_runtime_error;
    }
}

}  // namespace oncegate::cli
