#include "cli/keys/bulk.hpp"

#include <algorithm>
#include <boost/json/serialize.hpp>
#include <iostream>
#include <limits>
#include <set>
#include <utility>

#include <fmt/format.h>
#include "admin/records/json.hpp"
#include "base/text/time.hpp"
#include "cli/keys/batch.hpp"
#include "cli/keys/command_text.hpp"
#include "cli/keys/output.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

/// Sorts the events of each entity from the oldest to the newest, so that a redelivered event passes none of the
/// others.
void sort_by_position(json::array& records) {
    std::ranges::stable_sort(records, {}, [](const json::value& record) {
        const auto* order = order_of(record);
        return order != nullptr ? std::string_view(order->at("position").as_string()) : std::string_view();
    });
}

/// Lists the records to change, without duplicates. By default, a release selects only unknown outcomes, which
/// have no stored request to lose, and a redelivery selects dead letters and pending retries.
json::array preview_records(const AdminClient& admin, KeysFilter filter, BulkAction action) {
    const bool is_release = action == BulkAction::release;
    if (!filter.statuses.empty() && (!is_release || !std::ranges::contains(filter.states, "completed"))) {
        throw BadInput(fmt::format("--status matches only completed records; {}",
                                   is_release ? "add --state completed to release them"
                                              : "use --reason-contains to select failed deliveries"));
    }
    if (filter.states.empty() && is_release) filter.states = {"unknown"};
    if (filter.states.empty()) filter.states = {"in_flight", "undelivered"};
    auto listing = fetch_records(admin, filter, std::numeric_limits<std::size_t>::max());
    std::cerr << unreadable_warning(listing.unreadable) << partial_match_warning(listing.records);
    json::array preview;
    std::set<std::string> ids;
    for (auto& value : listing.records) {
        auto& record = value.as_object();
        if (!is_release && record.at("delivery").is_null()) continue;  // There is no stored request to resend.
        if (ids.insert(string_at(record, "id")).second) preview.push_back(std::move(value));
    }
    if (!is_release) sort_by_position(preview);
    return preview;
}

/// Returns the command that changes the records of a batch, which must not be empty.
std::string confirming_command(KeysOptions options, const Batch& batch) {
    limit_to_period(options.filter, batch.records);
    options.dry_run = false;
    options.confirm = confirmation_value(batch);
    return keys_command(options, batch.action);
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

/// Returns the number of records whose `release_effects` contain `effect`.
std::ptrdiff_t count_effect(const json::array& preview, std::string_view effect) {
    return std::ranges::count_if(preview, [&](const json::value& record) {
        return std::ranges::contains(record.at("release_effects").as_array(), json::value(effect));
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

void print_preview(std::ostream& out, const json::array& preview, const KeysOptions& options, BulkAction action) {
    out << RecordTable().format(preview) << '\n' << plural(preview.size(), "record") << " selected.\n";
    if (action == BulkAction::release) return print_release_effects(out, preview);
    const auto uncertain = std::ranges::count_if(
        preview, [](const json::value& record) { return record.at("delivery").at("maybe_executed").as_bool(); });
    if (uncertain > 0)
        out << "The upstream may already have executed " << uncertain << " of them.\n" << evidence_advice;
    const auto passed = std::ranges::count_if(preview, [](const json::value& record) {
        const auto* order = order_of(record);
        return order != nullptr && order->at("passed").as_bool();
    });
    if (passed > 0) {
        out << "A newer event has passed " << passed << " of them. "
            << (options.out_of_order ? "They can overwrite its state in the receiver.\n"
                                     : "They are skipped, unless you add --out-of-order.\n");
    }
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
                "\n{}\n{}  {}\n  For each request that executed, record its response:\n    {}\n  {}\n",
                string_at(incident, "summary"), format_instances(incident), string_at(incident, "remedy"),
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
    const Batch batch{base::name_of(action), action == BulkAction::release ? "released" : "queued for redelivery",
                      preview_records(admin, options.filter, action)};
    if (action == BulkAction::release && options.filter.states.empty() && !options.json && options.confirm.empty())
        std::cerr << "Without --state, only unknown outcomes are selected. Dead letters need --state undelivered.\n";
    const auto describe = [&](std::ostream& out) { print_preview(out, batch.records, options, action); };
    if (options.dry_run) {
        const auto command = batch.records.empty() ? std::string() : confirming_command(options, batch);
        if (options.json) {
            std::cout << json::serialize(dry_run_json(batch, command)) << '\n';
        } else if (batch.records.empty()) {
            std::cout << "No records match.\n";
        } else {
            describe(std::cout);
            std::cout << dry_run_advice(options, batch, command);
        }
        return exit_ok;
    }
    require_confirmation(options, batch, describe);
    const auto result = apply_batch(admin, options, batch);
    std::cout << (options.json ? json::serialize(result.summary) + '\n' : result.text);
    return result.exit_code;
}

}  // namespace oncegate::cli
