// `oncegate health`: checks a running instance. It is intended for container images that have no shell or curl.

#include <fmt/format.h>

#include "cli/admin_client.hpp"
#include "cli/commands.hpp"
#include "config/load/load.hpp"

namespace oncegate::cli {

namespace {

/// The request timeout of `oncegate health`. It is shorter than the default health check timeouts of container engines,
/// so that the command can report a failure before the engine stops it.
constexpr std::chrono::seconds health_timeout{3};

Result<base::Endpoint, Error> health_endpoint(const HealthOptions& options) {
    if (!options.config_file.empty()) {
        if (const auto admin = config::read_admin_settings(options.config_file, config::process_environment()))
            return local_endpoint(admin->bind);
        return Error{"cannot read the admin listener address from " + options.config_file};
    }
    return admin_endpoint(options.admin);
}

}  // namespace

int run_health(const HealthOptions& options) {
    const auto server = health_endpoint(options);
    if (!server) return fail(exit_bad_input, server.error().message);
    try {
        const auto reply = AdminClient(*server, {}, health_timeout).get(options.live ? "/healthz" : "/readyz");
        fmt::print(reply.status == 200 ? stdout : stderr, "{}\n", reply.body);
        return reply.status == 200 ? exit_ok : exit_bad_input;
    } catch (const AdminUnreachable& error) {
        return fail(exit_bad_input, fmt::format("no response from {}{}", error.what(), address_hint));
    }
}

}  // namespace oncegate::cli
