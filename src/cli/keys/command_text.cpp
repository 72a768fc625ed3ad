#include "cli/keys/command_text.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "admin/records/json.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "base/text/time.hpp"

namespace oncegate::cli {

namespace {

/// Quotes an argument for a POSIX shell, if necessary.
std::string shell_argument(std::string_view text) {
    const auto is_plain = [](char c) {
        return base::is_alpha(c) || base::is_digit(c) || std::string_view("-_.,:/=@+").contains(c);
    };
    return std::ranges::all_of(text, is_plain) ? std::string(text) : base::shell_quoted(text);
}

}  // namespace

std::string keys_command(const KeysOptions& options, std::string_view subcommand) {
    auto command = fmt::format("oncegate keys {}", subcommand);
    const auto add = [&](std::string_view option, std::string_view value) {
        if (!value.empty()) command += fmt::format(" {} {}", option, shell_argument(value));
    };
    add("--admin", options.admin_url);
    add("--token-file", options.token_file);
    add("--config", options.config_file);
    add("--from", options.export_file);
    add("--by", options.label_name);
    add("--route", options.filter.route);
    add("--endpoint", options.endpoint);
    for (const auto& state : options.filter.states) add("--state", state);
    for (const auto& label : options.filter.labels) add("--label", label);
    for (const auto& status : options.filter.statuses) add("--status", status);
    add("--path", options.filter.path);
    add("--reason-contains", options.filter.reason);
    add("--request-id", options.filter.request_id);
    add("--since", options.filter.since);
    add("--until", options.filter.until);
    if (!options.filter.ids.empty()) command += " --id";
    for (const auto& id : options.filter.ids) command += " " + shell_argument(id);
    if (options.allow_duplicate) command += " --allow-duplicate";
    if (options.out_of_order) command += " --out-of-order";
    if (options.json) command += " --json";
    add("--actor", options.actor);
    add("--reason", options.reason);
    add("--confirm", options.confirm);
    return options.dry_run ? command + " --dry-run" : command;
}

void limit_to_period(KeysFilter& filter, const boost::json::array& records) {
    std::set<std::string> times;  // These timestamps sort in time order.
    for (const auto& record : records) times.insert(string_at(record.as_object(), "created_at"));
    filter.since = *times.begin();
    filter.until = base::format_time(admin::parse_time(*times.rbegin()).value_or(0) + 1);
}

}  // namespace oncegate::cli
