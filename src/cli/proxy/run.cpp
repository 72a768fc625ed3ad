#include "cli/proxy/run.hpp"

#include <fmt/format.h>

#include <iostream>
#include <string_view>
#include <vector>

#include "cli/commands.hpp"
#include "cli/listener_history.hpp"
#include "cli/proxy/document.hpp"
#include "cli/serve.hpp"
#include "cli/store_names.hpp"
#include "routing/warnings.hpp"

namespace oncegate::cli {

namespace {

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

}  // namespace

int run_proxy(const ProxyOptions& options, const std::string& command_line) {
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
        if (const auto checked = history.check(command_line); !checked)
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

}  // namespace oncegate::cli
