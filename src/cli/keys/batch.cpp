#include "cli/keys/batch.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <csignal>
#include <iostream>
#include <set>
#include <utility>

#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

/// Returns the request that changes one record, on the condition that it is still as it was listed.
AdminClient::Message change_request(const KeysOptions& options, const Batch& batch, std::size_t index) {
    const auto& record = batch.records[index].as_object();
    json::object members;
    if (!batch.responses.empty()) members = json::parse(batch.responses[index]).as_object();
    auto body = change_body(options, std::move(members));
    body["if"] = precondition_of(record);
    // A state counts as confirmed only if the operator named it in the filter.
    const bool named = std::ranges::contains(options.filter.states, string_at(record, "state"));
    if (batch.action == "release" && named) body["state"] = record.at("state");
    return {fmt::format("/v1/records/{}/{}", string_at(record, "id"), batch.action), json::serialize(body)};
}

/// Changes the next records after the first `done` concurrently, so that the store can batch their writes. The groups
/// start small, because a failure such as a wrong token affects a whole group. A group redelivers at most one event of
/// each entity, because a newer event could otherwise be sent before the older one is queued.
std::vector<Result<AdminReply, Error>> change_group(const AdminClient& admin, const KeysOptions& options,
                                                    const Batch& batch, std::size_t done) {
    constexpr std::size_t max_group = 128;
    constexpr std::size_t max_group_bytes = 8U << 20;  // The admin API limits the total size of concurrent requests.
    const auto end = std::min(batch.records.size(), done + std::clamp<std::size_t>(done, 1, max_group));
    std::vector<AdminClient::Message> requests;
    std::set<std::string> entities;
    for (std::size_t i = done, bytes = 0; i < end && bytes < max_group_bytes; ++i) {
        const auto* order = batch.action == "redeliver" ? order_of(batch.records[i]) : nullptr;
        if (order != nullptr && !entities.insert(string_at(*order, "entity")).second) break;
        bytes += requests.emplace_back(change_request(options, batch, i)).body.size();
    }
    return admin.send_all("POST", requests);
}

volatile std::sig_atomic_t is_interrupted = 0;

/// Lets the first SIGINT end the command only after the current group, whose results would otherwise be unknown.
void defer_interruption() {
    struct sigaction action{};
    action.sa_handler = [](int) { is_interrupted = 1; };
    action.sa_flags = static_cast<int>(SA_RESETHAND | SA_RESTART);
    ::sigaction(SIGINT, &action, nullptr);
}

struct BatchProgress {
    std::size_t changed = 0;
    std::size_t unanswered = 0;
    json::array skipped;
    json::array failed;
    bool must_stop = false;

    /// Counts the result of one change, and returns its description.
    std::string add(const json::object& record, const Result<AdminReply, Error>& reply) {
        try {
            if (!reply) throw AdminUnreachable(reply.error().message);
            const auto result = parse_response(*reply);
            ++changed;
            return string_at(result, "was") + " -> " + string_at(result, "now");
        } catch (const std::exception& error) {
            const int status = reply ? reply->status : 0;
            const bool is_skipped = status == 404 || status == 409 || status == 412;
            auto detail = fmt::format("{}: {}", is_skipped ? "skipped" : "failed", error.what());
            if (!reply) {
                detail += "; the change may have been applied";
                ++unanswered;
            }
            (is_skipped ? skipped : failed).push_back(json::object{{"id", record.at("id")}, {"detail", detail}});
            // Other failures would also affect the remaining records.
            if (!is_skipped && status != 500) must_stop = true;
            return detail;
        }
    }
};

}  // namespace

const json::object* order_of(const json::value& record) {
    const auto* order = record.at("delivery").as_object().if_contains("order");
    return order != nullptr ? order->if_object() : nullptr;
}

json::object precondition_of(const json::object& record) {
    return {{"state", record.at("state")}, {"attempt", record.at("attempt")}, {"created_at", record.at("created_at")}};
}

std::string confirmation_value(const Batch& batch) {
    constexpr std::size_t digest_digits = 16;
    std::set<std::string> entries;  // The order of a listing is not stable.
    for (std::size_t i = 0; i < batch.records.size(); ++i) {
        const auto& record = batch.records[i].as_object();
        entries.insert(string_at(record, "id") + json::serialize(precondition_of(record)) +
                       (batch.responses.empty() ? "" : batch.responses[i]));
    }
    base::Sha256 hash;
    hash.update_prefixed(std::string(batch.action) + batch.period);
    for (const auto& entry : entries) hash.update_prefixed(entry);
    return fmt::format("{}-{}{}", batch.records.size(), base::to_hex(hash.finish(), digest_digits), batch.period);
}

json::object dry_run_json(const Batch& batch, const std::string& command) {
    return {{"selected", batch.records.size()},
            {"confirm", confirmation_value(batch)},
            {"command", command.empty() ? json::value() : json::value(command)},
            {"records", batch.records}};
}

std::string dry_run_advice(const KeysOptions& options, const Batch& batch, const std::string& command) {
    return fmt::format("Nothing was changed. To {} exactly these records, run{}:\n\n{}\n", batch.action,
                       options.reason.empty() ? " this command with --reason TEXT" : "", command);
}

void require_confirmation(const KeysOptions& options, const Batch& batch,
                          const std::function<void(std::ostream&)>& describe) {
    const auto count = batch.records.size();
    if (!options.confirm.empty()) {
        if (options.confirm == confirmation_value(batch)) return;
        if (!options.confirm.contains('-'))
            throw BadInput("--confirm needs the whole value that --dry-run prints, not only the count");
        throw BadInput(fmt::format(
            "nothing was changed, because the filter now selects other records, or they{} have changed since the dry "
            "run ({} selected); run the command with --dry-run again",
            options.export_file.empty() ? "" : " or their responses", plural(count, "record")));
    }
    if (count == 0) return;
    if (::isatty(STDIN_FILENO) == 0) {
        throw BadInput(fmt::format("{} selected, but nothing was changed; use --dry-run to get a value for --confirm",
                                   plural(count, "record")));
    }
    describe(std::cerr);
    std::cerr << "To " << batch.action << " these records, type their number: ";
    std::string answer;
    std::getline(std::cin, answer);
    if (base::trim_ows(answer) != std::to_string(count)) throw BadInput("cancelled; nothing was changed");
}

BatchResult apply_batch(const AdminClient& admin, const KeysOptions& options, const Batch& batch) {
    const auto count = batch.records.size();
    BatchProgress progress;
    std::size_t done = 0;
    defer_interruption();
    while (!progress.must_stop && is_interrupted == 0 && done < count) {
        for (const auto& reply : change_group(admin, options, batch, done)) {
            const auto& record = batch.records[done].as_object();
            const auto detail = progress.add(record, reply);
            std::cerr << fmt::format("[{}/{}] {}: {}\n", ++done, count, string_at(record, "key_hash"), detail);
        }
    }
    if (progress.unanswered > 0)
        std::cerr << fmt::format("No response arrived for {}, so use --dry-run to see which remain.\n",
                                 plural(progress.unanswered, "record"));
    const auto remaining = count - done;
    BatchResult result;
    if (!progress.skipped.empty()) result.exit_code = exit_bad_input;
    if (!progress.failed.empty() || remaining > 0) result.exit_code = exit_runtime_error;
    result.text = fmt::format("{} of {} {}, {} skipped, {} failed{}\n", progress.changed, plural(count, "record"),
                              batch.result, progress.skipped.size(), progress.failed.size(),
                              remaining > 0 ? fmt::format(", {} not attempted", remaining) : "");
    result.summary = {{"selected", count},
                      {"changed", progress.changed},
                      {"skipped", progress.skipped},
                      {"failed", progress.failed},
                      {"not_attempted", remaining}};
    return result;
}

}  // namespace oncegate::cli
