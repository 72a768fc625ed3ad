#include "cli/keys/resolution.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/serialize.hpp>
#include <iostream>
#include <limits>
#include <span>
#include <utility>

#include "admin/records/filter.hpp"
#include "base/clock.hpp"
#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "base/text/time.hpp"
#include "cli/keys/batch.hpp"
#include "cli/keys/command_text.hpp"
#include "cli/keys/export_match.hpp"
#include "cli/keys/output.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

/// Returns the end of the confirmation value, which has a digest of the text of --since, and the time that it meant.
std::string period_text(const std::string& since, std::int64_t start_ms) {
    constexpr std::size_t digest_digits = 4;
    base::Sha256 hash;
    hash.update_prefixed(since);
    return fmt::format("{}-{}", base::to_hex(hash.finish(), digest_digits), start_ms);
}

/// Returns the time at which --since begins. With --confirm, it is the time of the dry run. A duration would otherwise
/// drop the oldest records, which can show that the export is incomplete or that a label is ambiguous.
std::int64_t period_start(const KeysOptions& options) {
    admin::RecordFilter filter;
    if (!filter.add("since", options.filter.since, base::unix_time_ms()))
        throw BadInput("--since must be a time such as 2026-01-31T12:00:00Z, or a duration such as 23h");
    const std::string_view confirm = options.confirm;
    const auto fixed = base::parse_integer<std::int64_t>(confirm.substr(confirm.rfind('-') + 1));
    const bool is_fixed = fixed && confirm.ends_with(period_text(options.filter.since, *fixed));
    return is_fixed ? *fixed : std::max<std::int64_t>(filter.since_ms, 0);
}

/// Lists the records of every state, and compares them with the export. Throws BadInput if that is incomplete. Sets
/// `unreadable` to the number of records that may belong to the route, but were not listed.
ExportMatch compare_with_export(const AdminClient& admin, const KeysOptions& options, std::int64_t start_ms,
                                std::size_t& unreadable) {
    const auto listed = read_service_export(options.export_file);
    auto filter = options.filter;
    filter.since = base::format_time(start_ms);
    ListedRecords records;
    const auto add_page = [&](json::array& page) {
        for (const auto& record : page) {
            records.insert_or_assign(string_at(record.as_object(), "id"),
                                     ListedRecord(record.as_object(), options.label_name));
        }
        page.clear();
    };
    unreadable = fetch_records(admin, filter, std::numeric_limits<std::size_t>::max(), {}, add_page).unreadable;
    auto match = match_export(listed, records, options.label_name);
    if (match.missing.empty()) return match;
    constexpr std::size_t max_named = 10;
    const auto named = std::span(match.missing).first(std::min(match.missing.size(), max_named));
    throw BadInput(fmt::format(
        "nothing was changed, because the export is incomplete: it has no line for {} of the {} that succeeded before "
        "the newest blocked one ({}{}); export all operations since {} UTC, without a limit or a filter",
        match.missing.size(), plural(match.checked, "request"), fmt::join(named, ", "),
        named.size() < match.missing.size() ? ", ..." : "", display_time(filter.since)));
}

std::string describe_match(const ExportMatch& match) {
    auto text = match.checked > 0
                    ? fmt::format("The export was checked against {}.\n", plural(match.checked, "completed record"))
                    : "No completed record could show whether the export is complete.\n";
    text += fmt::format("Lines without a blocked record: {}. Blocked records without a line: {}.\n", match.unused_lines,
                        match.unlisted.size());
    for (const auto& record : match.ambiguous) {
        text += fmt::format("{} stays blocked, because {}.\n", string_at(record.as_object(), "key_hash"),
                            string_at(record.as_object(), "detail"));
    }
    if (!match.running.empty()) {
        text += fmt::format("In flight: {}. After a crash, repeat the command when their leases have expired.\n",
                            plural(match.running.size(), "record"));
    }
    return text;
}

/// What the operator does with the blocked keys that have no line. At most one member is not empty.
struct NextStep {
    std::string release_command{};
    std::string obstacle{};  ///< Why a release by filter is not safe.

    std::string text() const {
        if (!obstacle.empty()) return fmt::format("Do not release keys by a filter yet, because {}.\n", obstacle);
        if (release_command.empty()) return {};
        return fmt::format(
            "If the export has all of the service's operations, the blocked requests without a line did not execute. "
            "To preview the release of their keys, run:\n\n{}\n",
            release_command);
    }
};

/// `is_resolved` is true if no blocked record with a line is left. The filter of a release would also select it.
NextStep next_step(KeysOptions options, const ExportMatch& match, std::size_t unreadable, bool is_resolved) {
    if (!match.ambiguous.empty()) return {.obstacle = "you must first resolve or release each ambiguous record"};
    if (unreadable > 0) return {.obstacle = "some records could not be compared with the export"};
    if (match.unlisted.empty()) return {};
    if (match.resolvable.empty() && match.unused_lines == 0)
        return {.obstacle = "the export is empty, as it is after a failed query; export a longer period"};
    if (!is_resolved) return {.obstacle = "some records that have a line are not resolved"};
    auto& filter = options.filter;
    limit_to_period(filter, match.unlisted);
    const auto is_selected = [&](const std::string& time) { return time >= filter.since && time < filter.until; };
    if (std::ranges::any_of(match.running, is_selected))
        return {.obstacle =
                    "a request of the same period is still in flight, and can become blocked after it executes"};
    filter.states = {"blocked"};
    options.export_file.clear();
    options.label_name.clear();
    options.confirm.clear();
    options.dry_run = true;
    return {.release_command = keys_command(options, "release")};
}

void print_export_json(json::object result, const ExportMatch& match, const NextStep& next) {
    result["checked"] = match.checked;
    result["unused_lines"] = match.unused_lines;
    result["unlisted"] = match.unlisted.size();
    result["ambiguous"] = match.ambiguous;
    result["release_command"] = next.release_command.empty() ? json::value() : json::value(next.release_command);
    std::cout << json::serialize(result) << '\n';
    if (!next.obstacle.empty()) std::cerr << next.text();
}

void print_resolution_preview(std::ostream& out, const ExportMatch& match) {
    if (!match.resolvable.empty()) out << RecordTable().format(match.resolvable) << '\n';
    out << describe_match(match) << plural(match.resolvable.size(), "record") << " selected.\n";
    if (!match.resolvable.empty())
        out << "Each receives the response in its line, which cannot be edited afterwards.\n";
}

void print_resolution_dry_run(KeysOptions options, const ExportMatch& match, const Batch& batch, const NextStep& next) {
    options.dry_run = false;
    options.confirm = confirmation_value(batch);
    const auto command = batch.records.empty() ? std::string() : keys_command(options, batch.action);
    if (options.json) return print_export_json(dry_run_json(batch, command), match, next);
    print_resolution_preview(std::cout, match);
    std::cout << next.text();
    if (!command.empty()) std::cout << dry_run_advice(options, batch, command);
}

}  // namespace

ExitCode resolve_from_export(const AdminClient& admin, const KeysOptions& options) {
    const auto start_ms = period_start(options);
    std::size_t unreadable = 0;
    const auto match = compare_with_export(admin, options, start_ms, unreadable);
    std::cerr << unreadable_warning(unreadable);
    const Batch batch{"resolve", "resolved", match.resolvable, match.responses,
                      period_text(options.filter.since, start_ms)};
    if (options.dry_run) {
        print_resolution_dry_run(options, match, batch, next_step(options, match, unreadable, batch.records.empty()));
        return exit_ok;
    }
    require_confirmation(options, batch, [&](std::ostream& out) { print_resolution_preview(out, match); });
    const auto result = apply_batch(admin, options, batch);
    const auto next = next_step(options, match, unreadable, result.exit_code == exit_ok);
    if (options.json) {
        print_export_json(result.summary, match, next);
    } else {
        std::cout << result.text << describe_match(match) << next.text();
    }
    return result.exit_code == exit_ok && !next.obstacle.empty() ? exit_bad_input : result.exit_code;
}

}  // namespace oncegate::cli
