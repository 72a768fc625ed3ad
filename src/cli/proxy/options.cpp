#include "cli/proxy/options.hpp"

#include <fmt/format.h>

#include <boost/algorithm/string/replace.hpp>

#include "base/text/ascii.hpp"
#include "cli/store_names.hpp"
#include "config/addresses.hpp"
#include "config/yaml/parser.hpp"

namespace oncegate::cli {

std::string with_flag_names(std::string message) {
    boost::replace_all(message, std::string(label_flag.setting) + '.', label_flag.text() + ": ");
    boost::replace_all(message, std::string(identify_flag.setting) + '.', identify_flag.text() + ": ");
    for (const auto& flag : {to_flag, listen_flag, store_flag, admin_flag, token_flag, label_flag, identify_flag})
        boost::replace_all(message, flag.setting, flag.text());
    return message;
}

std::string admin_bind(std::string_view value) {
    if (!value.starts_with("http://")) return std::string(value);
    value.remove_prefix(std::string_view("http://").size());
    if (value.ends_with('/')) value.remove_suffix(1);
    return boost::replace_first_copy(std::string(value), "localhost:", "127.0.0.1:");
}

Result<base::Endpoint, Error> check_options(const ProxyOptions& options) {
    if (options.to.empty()) return Error{to_flag.text() + " is required, as in --to http://127.0.0.1:3000"};
    // If a secret is missing, replicas must not fall back to separate SQLite stores.
    if (options.store == "") return Error{store_flag.text() + " is empty; set a URL, or unset it to use SQLite"};
    if (options.token_file == "")
        return Error{token_flag.text() + " is empty; set a file, or unset it to run without a token"};
    if (options.observe && (!options.labels.empty() || options.store || options.identify)) {
        const auto& other = options.store ? store_flag : options.identify ? identify_flag : label_flag;
        return Error{"--observe (ONCEGATE_OBSERVE) protects and stores nothing, so it conflicts with " + other.text()};
    }
    if (!options.receipts.empty() && options.observe)
        return Error{receipts_flag.text() + " cannot be combined with --observe; use a configuration file"};
    if (options.identify && !options.identify->contains("#/"))
        return Error{identify_flag.text() + ": expected PATH#POINTER, such as '/api/v1/user#/id'"};
    if (options.name && !schema_of_name(*options.name))
        return Error{name_flag.text() + " must consist of 1 to 54 lower-case letters, digits and hyphens"};
    if (config::binds_overlap(options.listen, admin_bind(options.admin)))
        return Error{fmt::format("{} and {} must have different ports", listen_flag.text(), admin_flag.text())};
    auto server = config::parse_server(options.to);
    if (!server) return base::Endpoint();  // The loader reports the error.
    // Without Via, the loop would not be detected at run time.
    const auto listener = config::parse_server(
        "http://" + (options.listen.starts_with(':') ? "localhost" + options.listen : options.listen));
    if ((options.outgoing || options.observe) && listener && default_name(*listener) == default_name(*server))
        return Error{fmt::format("{} must not be the address of {}", to_flag.text(), listen_flag.text())};
    return server;
}

void add_environment_settings(ProxyOptions& options) {
    const auto variable = config::process_environment()("ONCEGATE_SET").value_or("");
    auto position = options.settings.begin();
    for (std::string_view lines = variable; !lines.empty();) {
        const auto line = base::trim_ows(base::take_until(lines, '\n'));
        if (!line.empty()) position = options.settings.emplace(position, line) + 1;
    }
}

}  // namespace oncegate::cli
