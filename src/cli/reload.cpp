// `oncegate reload`: signals a running instance, and reads the result of its reload from the admin API.

#include <fmt/format.h>

#include <boost/asio/io_context.hpp>
#include <boost/json/parse.hpp>
#include <cerrno>
#include <csignal>
#include <filesystem>
#include <iostream>
#include <system_error>
#include <vector>

#include "async/task.hpp"
#include "base/clock.hpp"
#include "cli/admin_client.hpp"
#include "cli/commands.hpp"
#include "cli/keys/api.hpp"
#include "config/load/load.hpp"

namespace oncegate::cli {

namespace {

/// The longest wait for the end of a reload. systemd allows 90 seconds by default.
constexpr std::chrono::seconds running_reload_limit{75};
/// The longest wait for the instance to respond, or to accept the token of the new configuration.
constexpr std::chrono::seconds reload_response_limit{10};
constexpr std::chrono::milliseconds reload_poll_interval{50};

/// Returns a client for each token that may read the result, and at least one. Errors outside the section `admin` are
/// ignored, because the instance reports them.
Result<std::vector<AdminClient>, Error> make_reload_clients(const ReloadOptions& options) {
    std::vector<AdminClient> clients;
    if (!options.config_file.empty()) {
        auto admin = config::read_admin_settings(options.config_file, config::process_environment());
        // If the file is not valid YAML, the instance can still be at the default address.
        if (!admin) admin.emplace();
        for (const auto& token : admin->tokens) {
            if (token.role == config::AdminRole::write && !token.secret.empty())
                clients.emplace_back(local_endpoint(admin->bind), token.secret, reload_response_limit);
        }
        if (clients.empty()) clients.emplace_back(local_endpoint(admin->bind), "", reload_response_limit);
        return clients;
    }
    const auto server = admin_endpoint(options.admin);
    if (!server) return server.error();
    const auto token = read_admin_token(options.token_file);
    if (!token) return token.error();
    clients.emplace_back(*server, *token, reload_response_limit);
    return clients;
}

/// Returns an error unless `status`, the body of GET /v1/reload, describes the process and the file in `options`.
Result<void, Error> check_reloaded_process(const boost::json::value& status, const ReloadOptions& options) {
    if (const auto pid = status.at("pid").as_int64(); pid != options.pid)
        return Error{fmt::format("the admin address belongs to process {}", pid)};
    if (options.config_file.empty()) return {};
    const auto* file = status.at("config_file").if_string();
    if (file == nullptr) return Error{"the process is `oncegate proxy`, which reads no file, so omit -c"};
    std::error_code ignored;
    if (std::filesystem::equivalent(file->c_str(), options.config_file, ignored)) return {};
    return Error{fmt::format("the process reads {}, not {}", file->c_str(), options.config_file)};
}

/// Polls the admin API, and returns the first finished reload that began after `signalled_at`. Such a reload has read
/// the current file, whichever signal caused it. Both processes use the monotonic clock of the same host. Throws if a
/// request fails or its response is invalid.
Result<boost::json::object, Error> wait_for_reload(const std::vector<AdminClient>& clients,
                                                   const ReloadOptions& options,
                                                   base::SteadyClock::time_point signalled_at) {
    const auto signalled_us = signalled_at.time_since_epoch() / std::chrono::microseconds(1);
    asio::io_context context;
    for (std::size_t refusals = 0;; Timer(context.get_executor(), reload_poll_interval).wait()) {
        const auto waited = base::SteadyClock::now() - signalled_at;
        const auto reply = clients[refusals % clients.size()].get("/v1/reload");
        // A new token or role becomes valid only when the reload has succeeded, so another one may have to read its
        // error.
        if (reply.status == 401 || reply.status == 403) ++refusals;
        if (reply.status == 403 && refusals < clients.size()) continue;
        if (reply.status == 401 && waited < reload_response_limit) continue;
        if (reply.status == 401)
            return Error{
                "the admin token was refused, or this user cannot read one with the role write from this directory"};
        if (reply.status == 403) {
            auto detail = string_at(boost::json::parse(reply.body).as_object(), "detail");
            if (detail.ends_with('.')) detail.pop_back();
            return Error{"the admin API returned status 403: " + detail};
        }
        if (reply.status != 200) return Error{fmt::format("the admin API returned status {}", reply.status)};

        const auto status = boost::json::parse(reply.body);
        if (const auto checked = check_reloaded_process(status, options); !checked) return checked.error();
        const auto* reload = status.at("reload").if_object();
        const bool is_finished = reload != nullptr && reload->at("state") != "running";
        if (is_finished && reload->at("started_monotonic_us").as_int64() >= signalled_us) return *reload;
        if (waited >= running_reload_limit) return Error{"the reload has not finished"};
    }
}

ExitCode print_reload(const boost::json::object& reload) {
    for (const auto& warning : reload.at("warnings").as_array())
        std::cerr << "oncegate: warning: " << warning.as_string().c_str() << '\n';
    for (const auto& error : reload.at("errors").as_array()) fail(exit_bad_input, error.as_string().c_str());
    if (reload.at("state") != "succeeded")
        return fail(exit_bad_input, "the configuration was not reloaded, and the previous one is still active");
    std::cout << "the new configuration is active\n";
    return exit_ok;
}

ExitCode fail_with_unknown_result(const ReloadOptions& options, std::string_view reason) {
    return fail(exit_runtime_error,
                fmt::format("process {} has received SIGHUP, but the result is unknown: {}; look for `configuration "
                            "reloaded` or `configuration not reloaded` in its log",
                            options.pid, reason));
}

}  // namespace

int run_reload(const ReloadOptions& options) {
    const auto signalled_at = base::SteadyClock::now();
    if (::kill(options.pid, SIGHUP) != 0) {
        return fail(exit_bad_input, fmt::format("cannot send SIGHUP to process {}: {}", options.pid,
                                                std::generic_category().message(errno)));
    }
    try {
        const auto clients = make_reload_clients(options);
        if (!clients) return fail_with_unknown_result(options, clients.error().message);
        const auto reload = wait_for_reload(*clients, options, signalled_at);
        return reload ? print_reload(*reload) : fail_with_unknown_result(options, reload.error().message);
    } catch (const AdminUnreachable& error) {
        return fail_with_unknown_result(options, fmt::format("no response from {} (the process may be starting, or the "
                                                             "file may be invalid or have another admin.bind)",
                                                             error.what()));
    } catch (const std::exception&) {
        return fail_with_unknown_result(options, "the server at the admin address is not an admin listener");
    }
}

}  // namespace oncegate::cli
