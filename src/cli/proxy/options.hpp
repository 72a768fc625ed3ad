#pragma once
// The options of `oncegate proxy`, and the rules that relate them to each other and to the settings.

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/endpoint.hpp"
#include "base/result.hpp"
#include "cli/admin_client.hpp"
#include "config/config.hpp"

namespace oncegate::cli {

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

    std::string text() const { return std::string(name) + " (" + variable + ')'; }
};

inline constexpr ProxyFlag to_flag{"--to", "ONCEGATE_TO", "upstreams.app.servers[0]"};
inline constexpr ProxyFlag listen_flag{"--listen", "ONCEGATE_LISTEN", "server.listeners[0].bind"};
inline constexpr ProxyFlag name_flag{"--name", "ONCEGATE_NAME", "store.schema"};
inline constexpr ProxyFlag store_flag{"--store", "ONCEGATE_STORE", "store.url"};
inline constexpr ProxyFlag admin_flag{"--admin", admin_variable, "admin.bind"};
inline constexpr ProxyFlag token_flag{"--token-file", token_file_variable, "admin.token_file"};
inline constexpr ProxyFlag label_flag{"--label", "ONCEGATE_LABEL", "routes[0].idempotency.record.labels"};
inline constexpr ProxyFlag identify_flag{"--identify", "ONCEGATE_IDENTIFY",
                                         "routes[0].idempotency.credentials.identity"};
inline constexpr ProxyFlag receipts_flag{"--receipts", "ONCEGATE_RECEIPTS", nullptr};

/// Replaces the paths of settings in a message of the loader with the options that set them.
std::string with_flag_names(std::string message);

/// Converts the URL that `oncegate keys` accepts in ONCEGATE_ADMIN to a listen address. Other values are unchanged.
std::string admin_bind(std::string_view value);

/// Rejects the options whose errors the loader would miss, or would report with a line number. Returns the server.
Result<base::Endpoint, Error> check_options(const ProxyOptions& options);

/// Adds the settings in ONCEGATE_SET before those of --set. Lines separate them, because YAML values contain commas.
void add_environment_settings(ProxyOptions& options);

}  // namespace oncegate::cli
