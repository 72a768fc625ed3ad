#include "cli/keys/bulk.hpp"

#include <unistd.h>

#include <algorithm>
#include <boost/json/serialize.hpp>
#include <csignal>
#include <iostream>
#include <limits>
#include <set>
#include <utility>

#include <fmt/format.h>
#include "admin/records/json.hpp"
#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "base/text/time.hpp"
#include "cli/keys/output.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

std::string_view action_name(BulkAction action) { return action == BulkAction::release ? "release" : "redeliver"; }

std::string records_count(std::size_t count) { return fmt::format("{} record{}", count, count == 1 ? "" : "s"); }

/// Returns the `if` member that restricts a change to the record as it was listed.
json::object precondition_of(const json::object& record) {
    return {{"state", record.at("state")}, {"attempt", record.at("attempt")}, {"created_at", record.at("created_at")}};
}

/// Lists the records to change, without duplicates. By default, a release selects only unknown outcomes, which
/// have no stored request to lose, and a redelivery selects dead letters and pending retries.
json::array preview_records(const AdminClient& admin, KeysFilter filter, BulkAction action) {
    const bool is_release = action == BulkAction::release;
    if (!filter.statuses.empty() && (!is_release || std::ranges::count(filter.states, "completed") == 0)) {
        throw BadInput(fmt::format("--status matches only completed records; {}",
                                   is_release ? "add --state completed to release them"
                                              : "use --reason-contains to select failed deliveries"));
    }
    if (filter.states.empty() && is_release) filter.states = {"unknown"};
    if (filter.states.empty()) filter.states = {"in_flight", "undelivered"};
    auto listing = fetch_records(admin, filter, std::numeric_limits<std::size_t>::max());
    std::cerr << unreadable_warning(listing.unreadable);
    json::array preview;
    std::set<std::string> ids;
    for (auto& value : listing.records) {
        auto& record = value.as_object();
        if (!is_release && record.at("delivery").is_null()) continue;  // There is no stored request to resend.
        if (ids.insert(string_at(record, "id")).second) preview.push_back(std::move(value));
    }
    return preview;
}

/// Returns the value for --confirm: the number of records, and a digest of the action and the records. A count alone
/// would also confirm a different set of the same size.
std::string confirmation_value(const json::array& preview, BulkAction action) {
    constexpr std::size_t digest_digits = 16;
    std::set<std::string> entries;  // The order of a listing is not stable.
    for (const auto& record : preview)
        entries.insert(string_at(record.as_object(), "id") + json::serialize(precondition_of(record.as_object())));
    base::Sha256 hash;
    hash.update_prefixed(action_name(action));
    for (const auto& entry : entries) hash.update_prefixed(entry);
    return fmt::format("{}-{}", preview.size(), base::to_hex(hash.finish()).substr(0, digest_digits));
}

/// Quotes an argument for a POSIX shell, if necessary.
std::string shell_argument(std::string_view text) {
    const auto is_plain = [](char c) {
        return base::is_alpha(c) || base::is_digit(c) || base::contains("-_.,:/=@+", {&c, 1});
    };
    return std::ranges::all_of(text, is_plain) ? std::string(text) : base::shell_quoted(text);
}

/// Returns the command line that has the same effect as `options`.
std::string keys_command(const KeysOptions& options, std::string_view subcommand) {
    auto command = fmt::format("oncegate keys {}", subcommand);
    const auto add = [&](std::string_view option, std::string_view value) {
        if (!value.empty()) command += fmt::format(" {} {}", option, shell_argument(value));
    };
    add("--admin", options.admin_url);
    add("--token-file", options.token_file);
    add("--config", options.config_file);
    add("--route", options.filter.route);
    for (const auto& state : options.filter.states) add("--state", state);
    for (const auto& label : options.filter.labels) add("--label", label);
    for (const auto& status : options.filter.statuses) add("--status", status);
    add("--path", options.filter.path);
    add("--reason-contains", options.filter.reason);
    add("--request-id", options.filter.request_id);
    add("--since", options.filter.since);
    add("--until", options.filter.until);
    if (options.allow_duplicate) command += " --allow-duplicate";
    if (options.json) command += " --json";
    add("--actor", options.actor);
    add("--reason", options.reason);
    add("--confirm", options.confirm);
    return options.dry_run ? command + " --dry-run" : command;
}

/// Returns the command that changes the records of a non-empty preview. Its time range is that of these records, so
/// that neither a relative time nor a newer record alters the set.
std::string confirming_command(KeysOptions options, const json::array& preview, BulkAction action) {
    std::set<std::string> times;  // These timestamps sort in time order.
    for (const auto& record : preview) times.insert(string_at(record.as_object(), "created_at"));
    options.filter.since = *times.begin();
    options.filter.until = base::format_time(admin::parse_time(*times.rbegin()).value_or(0) + 1);
    options.dry_run = false;
    options.confirm = confirmation_value(preview, action);
    return keys_command(options, action_name(action));
}

/// Returns the command that previews the release of a group. `options` supplies the other conditions.
std::string incident_command(KeysOptions options, const json::object& filter) {
    options.filter.states = {string_at(filter, "state")};
    options.filter.route = string_at(filter, "route");
    options.filter.reason = string_at(filter, "reason");
    options.filter.since = string_at(filter, "since");
    options.filter.until = string_at(filter, "until");
    options.dry_run = true;
    return keys_command(options, "release");
}

/// Returns a command for one record. `arguments` has placeholders in capitals.
std::string single_record_command(KeysOptions options, std::string_view arguments) {
    options.filter = {};
    return keys_command(options, arguments);
}

constexpr std::string_view resolve_arguments =
    "resolve REFERENCE --status STATUS --header 'Content-Type: application/json' --body BODY --reason REASON";

/// Returns the advice on releasing a group. A release accepts no search, and would select more records without it.
std::string release_advice(const KeysOptions& options, const json::object& filter) {
    if (options.filter.search.empty())
        return "If none of the others executed, let their retries execute:\n    " + incident_command(options, filter);
    return "For each request that did not execute, let its retry execute:\n    " +
           single_record_command(options, "release REFERENCE --reason REASON");
}

constexpr std::string_view evidence_advice =
    "Only the service's data can show that a request did not execute. A missing log line does not show it.\n";

/// Returns the number of records whose `release_effects` contain `effect`.
std::ptrdiff_t count_effect(const json::array& preview, std::string_view effect) {
    return std::ranges::count_if(preview, [&](const json::value& record) {
        return std::ranges::count(record.at("release_effects").as_array(), json::value(effect)) > 0;
    });
}

void print_release_effects(std::ostream& out, const json::array& preview) {
    if (const auto count = count_effect(preview, "discards_request"))
        out << "A stored request belongs to " << count
            << " of them. The release discards it, and it cannot be redelivered.\n";
    if (const auto count = count_effect(preview, "has_executed"))
        out << "The upstream has executed " << count << " of them. A retry will execute again.\n";
    if (const auto count = count_effect(preview, "may_have_executed")) {
        out << "The upstream may already have executed " << count
            << " of them, even if it reported an error. A retry will execute again.\n"
            << evidence_advice;
    }
    if (const auto count = count_effect(preview, "has_receipt")) {
        out << "Receipts apply to " << count
            << " of them. A retry is executed only if the service has no receipt, or if the retry has other "
               "credentials or content.\n";
    }
}

void print_preview(std::ostream& out, const json::array& preview, BulkAction action) {
    out << RecordTable().format(preview) << '\n' << records_count(preview.size()) << " selected.\n";
    if (action == BulkAction::release) return print_release_effects(out, preview);
    const auto uncertain = std::ranges::count_if(
        preview, [](const json::value& record) { return record.at("delivery").at("maybe_executed").as_bool(); });
    if (uncertain > 0)
        out << "The upstream may already have executed " << uncertain << " of them.\n" << evidence_advice;
}

void print_dry_run(const KeysOptions& options, const json::array& preview, BulkAction action) {
    const auto command = preview.empty() ? std::string() : confirming_command(options, preview, action);
    if (options.json) {
        const json::object result{{"selected", preview.size()},
                                  {"confirm", confirmation_value(preview, action)},
                                  {"command", preview.empty() ? json::value() : json::value(command)},
                                  {"records", preview}};
        std::cout << json::serialize(result) << '\n';
    } else if (preview.empty()) {
        std::cout << "No records match.\n";
    } else {
        print_preview(std::cout, preview, action);
        std::cout << fmt::format("Nothing was changed. To {} exactly these records, run{}:\n\n{}\n",
                                 action_name(action), options.reason.empty() ? " this command with --reason TEXT" : "",
                                 command);
    }
}

/// Throws BadInput unless the operator confirms the preview, with --confirm or at a prompt.
void require_confirmation(const KeysOptions& options, const json::array& preview, BulkAction action) {
    if (!options.confirm.empty()) {
        if (options.confirm == confirmation_value(preview, action)) return;
        if (options.confirm.find('-') == std::string::npos)
            throw BadInput("--confirm needs the whole value that --dry-run prints, not only the count");
        throw BadInput(fmt::format(
            "nothing was changed, because the filter now selects other records, or they have changed since the dry run "
            "({} selected); run the command with --dry-run again",
            records_count(preview.size())));
    }
    if (preview.empty()) return;
    if (::isatty(STDIN_FILENO) == 0) {
        throw BadInput(fmt::format("{} selected, but nothing was changed; use --dry-run to get a value for --confirm",
                                   records_count(preview.size())));
    }
    print_preview(std::cerr, preview, action);
    std::cerr << "To " << action_name(action) << " these records, type their number: ";
    std::string answer;
    std::getline(std::cin, answer);
    if (base::trim_ows(answer) != std::to_string(preview.size())) throw BadInput("cancelled; nothing was changed");
}

/// Returns the request that changes one record, on the condition that it is still as it was listed.
AdminClient::Message change_request(const KeysOptions& options, const json::object& record, BulkAction action) {
    auto body = change_body(options);
    body["if"] = precondition_of(record);
    // A state counts as confirmed only if the operator named it in the filter.
    const bool named = std::ranges::count(options.filter.states, string_at(record, "state")) > 0;
    if (action == BulkAction::release && named) body["state"] = record.at("state");
    return {fmt::format("/v1/records/{}/{}", string_at(record, "id"), action_name(action)), json::serialize(body)};
}

/// Changes the next records after the first `done` concurrently, so that the store can batch their writes. The groups
/// start small, because a failure such as a wrong token affects a whole group.
std::vector<Result<AdminReply, Error>> change_group(const AdminClient& admin, const KeysOptions& options,
                                                    const json::array& preview, std::size_t done, BulkAction action) {
    constexpr std::size_t max_group = 128;
    const auto end = std::min(preview.size(), done + std::clamp<std::size_t>(done, 1, max_group));
    std::vector<AdminClient::Message> requests;
    for (auto i = done; i < end; ++i) requests.push_back(change_request(options, preview[i].as_object(), action));
    return admin.send_all("POST", requests);
}

volatile std::sig_atomic_t is_interrupted = 0;

/// Lets the first SIGINT end the command only after the current group, whose results would otherwise be unknown.
void defer_interruption() {
    struct sigaction action {};
    action.sa_handler = [](int) { is_interrupted = 1; };
    action.sa_flags = static_cast<int>(SA_RESETHAND | SA_RESTART);
    ::sigaction(SIGINT, &action, nullptr);
}

ExitCode change_all_previewed(const AdminClient& admin, const KeysOptions& options, const json::array& preview,
                              BulkAction action) {
    std::size_t changed = 0;
    std::size_t done = 0;
    json::array skipped;
    json::array failed;
    std::size_t unanswered = 0;
    defer_interruption();
    for (bool stop = false; !stop && is_interrupted == 0 && done < preview.size();) {
        for (const auto& reply : change_group(admin, options, preview, done, action)) {
            const auto& record = preview[done].as_object();
            std::string detail;
            try {
                if (!reply) throw AdminUnreachable(reply.error().message);
                const auto result = parse_response(*reply);
                detail = string_at(result, "was") + " -> " + string_at(result, "now");
                ++changed;
            } catch (const std::exception& error) {
                const int status = reply ? reply->status : 0;
                const bool is_skipped = status == 404 || status == 409 || status == 412;
                detail = fmt::format("{}: {}", is_skipped ? "skipped" : "failed", error.what());
                if (!reply) {
                    detail += "; the change may have been applied";
                    ++unanswered;
                }
                (is_skipped ? skipped : failed).push_back(json::object{{"id", record.at("id")}, {"detail", detail}});
                // Other failures would also affect the remaining records.
                if (!is_skipped && status != 500) stop = true;
            }
            std::cerr << fmt::format("[{}/{}] {}: {}\n", ++done, preview.size(), string_at(record, "key_hash"), detail);
        }
    }
    const auto remaining = preview.size() - done;
    if (options.json) {
        const json::object summary{{"selected", preview.size()},
                                   {"changed", changed},
                                   {"skipped", skipped},
                                   {"failed", failed},
                                   {"not_attempted", remaining}};
        std::cout << json::serialize(summary) << '\n';
    } else {
        std::cout << fmt::format("{} of {} {}, {} skipped, {} failed{}\n", changed, records_count(preview.size()),
                                 action == BulkAction::release ? "released" : "queued for redelivery", skipped.size(),
                                 failed.size(), remaining > 0 ? fmt::format(", {} not attempted", remaining) : "");
    }
    if (unanswered > 0)
        std::cerr << fmt::format("No response arrived for {}, so use --dry-run to see which remain.\n",
                                 records_count(unanswered));
    if (!failed.empty() || remaining > 0) return exit_runtime_error;
    return skipped.empty() ? exit_ok : exit_bad_input;
}

}  // namespace

json::object require_match(const AdminClient& admin, const json::object& record, KeysFilter filter) {
    filter.since = string_at(record, "created_at");
    filter.until = base::format_time(admin::parse_time(filter.since).value_or(0) + 1);
    for (const auto& match : preview_records(admin, filter, BulkAction::release)) {
        if (match.at("id") == record.at("id")) return precondition_of(match.as_object());
    }
    throw BadInput(
        fmt::format("{} was not changed, because it has another state or status", string_at(record, "key_hash")));
}

void print_incidents(const AdminClient& admin, const KeysOptions& options) {
    constexpr std::size_t max_shown = 10;
    try {
        const auto result = fetch_incidents(admin, options.filter);
        if (result.empty()) return;
        const auto& incidents = result.at("incidents").as_array();
        std::cerr << "\nUnknown outcomes by cause and period. These requests may have executed.\n" << evidence_advice;
        for (std::size_t i = 0; i < std::min(incidents.size(), max_shown); ++i) {
            const auto& incident = incidents[i].as_object();
            std::cerr << fmt::format(
                "\n{}\n  {}\n  For each request that executed, record its response:\n    {}\n  {}\n",
                string_at(incident, "summary"), string_at(incident, "remedy"),
                single_record_command(options, resolve_arguments),
                release_advice(options, incident.at("filter").as_object()));
            if (const auto deadline = string_at(incident, "expires_at"); !deadline.empty())
                std::cerr << "  Decide before " << display_time(deadline) << " UTC, when the first key expires.\n";
        }
        if (incidents.size() > max_shown)
            std::cerr << fmt::format("\nThese are the {} largest of {} groups.\n", max_shown, incidents.size());
        if (!result.at("complete").as_bool())
            std::cerr << "\nThe scan reached its time limit, so the groups are incomplete. Narrow the filter.\n";
    } catch (const std::exception& error) {
        std::cerr << "The unknown outcomes cannot be grouped: " << error.what() << '\n';
    }
}

ExitCode change_matching_records(const AdminClient& admin, const KeysOptions& options, BulkAction action) {
    const auto preview = preview_records(admin, options.filter, action);
    if (action == BulkAction::release && options.filter.states.empty() && !options.json && options.confirm.empty())
        std::cerr << "Without --state, only unknown outcomes are selected. Dead letters need --state undelivered.\n";
    if (options.dry_run) {
        print_dry_run(options, preview, action);
        return exit_ok;
    }
    require_confirmation(options, preview, action);
    return change_all_previewed(admin, options, preview, action);
}

}  // namespace oncegate::cli
