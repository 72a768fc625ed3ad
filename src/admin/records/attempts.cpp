#include "admin/records/attempts.hpp"

#include <openssl/crypto.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <utility>

#include "admin/api/json_body.hpp"
#include "admin/records/json.hpp"
#include "admin/records/supplied_response.hpp"
#include "base/json/pointer.hpp"
#include "base/json/writer.hpp"
#include "base/text/utf8.hpp"
#include "core/record/attempt_token.hpp"
#include "core/record/derived_key.hpp"

namespace oncegate::admin {

namespace json = boost::json;
using core::Record;
using core::State;
using store::WriteResult;
using Clock = std::chrono::steady_clock;

namespace {

/// Longer than the store takes to look for a record: what it found must not be told by the time it took.
constexpr std::chrono::milliseconds refusal_time{50};

constexpr std::size_t derived_keys_max = 100;
constexpr std::size_t name_bytes_max = 255;
constexpr std::size_t checkpoint_bytes_max = 64U << 10;

Task<Answer> refuse(Clock::time_point began) {
    Timer timer(co_await asio::this_coro::executor);
    const auto periods = (Clock::now() - began) / refusal_time + 1;
    timer.expires_at(began + periods * refusal_time);
    co_await timer.async_wait(as_result);
    co_return problem(409,
                      "This attempt has no say any more: its key was taken over, settled or released, or the token is "
                      "none. Undo what was done for it, if that can be undone.");
}

/// Upstreams are told less of the store than operators.
Answer unavailable() {
    auto answer = problem(503, "The store cannot be reached. It is safe to send the same request again.");
    answer.fields.add("Retry-After", "1");
    return answer;
}

using AttemptLookup = store::StoreResult<std::optional<Record>>;

/// The record that the token's attempt still has, in flight, unknown or settled by it. Malformed tokens are looked for
/// as well.
Task<AttemptLookup> find_attempt(const Call& call) {
    const auto named = core::read_attempt_token(call.place);
    const auto attempt = named.value_or(core::NamedAttempt());
    const store::Lookup lookup{attempt.id};
    auto found = co_await call.services.store.lookup(lookup);
    const bool unreadable = found.has_error() && found.error().kind == store::StoreError::Kind::unreadable;
    if (unreadable) co_return std::optional<Record>();  // it was settled; who may know more must ask as an operator
    if (found.has_error() || !*found) co_return found;
    const auto& record = **found;
    const bool same = CRYPTO_memcmp(record.owner.data(), attempt.owner.data(), attempt.owner.size()) == 0;
    if (!named || !same || record.attempt != attempt.attempt || record.state == State::tombstone)
        co_return std::optional<Record>();
    co_return found;
}

std::string attempt_json(const Record& record, State state, const std::optional<store::Checkpoint>& checkpoint,
                         const json::object* derived = nullptr) {
    json::object out{{"route", record.route}, {"attempt", record.attempt}, {"state", word(state)}};
    if (derived != nullptr && !derived->empty()) out["derived_keys"] = *derived;
    auto text = json::serialize(out);
    text.pop_back();
    return text.append(",\"recovery_point\":").append(recovery_point_json(checkpoint)).append("}");
}

/// Whether the attempt itself has recorded this very response. A Date that was only added here says nothing.
Task<store::StoreResult<bool>> is_recorded(store::Store& store, const Record& record, const Stated& stated) {
    if (record.state != State::completed || !record.upstream_committed) co_return false;
    auto recorded = record.response->fields;
    auto wanted = stated.response->fields;
    if (!stated.dated) {
        recorded.remove("Date");
        wanted.remove("Date");
    }
    const bool same_head = record.response->status == stated.response->status && recorded == wanted;
    if (!same_head || record.response->body_bytes != stated.response->body_bytes) co_return false;
    const auto body = co_await body_of(store, record);
    if (body.has_error()) co_return body.error();
    co_return *body&&** body == stated.response->body;
}

Task<Answer> with_checkpoint(const Call& call, const Record& record, State state,
                             const json::object* derived = nullptr) {
    const store::GetCheckpoint question{record.id, record.created_ms};
    const auto checkpoint = co_await call.services.store.execute(question);
    if (checkpoint.has_error()) co_return unavailable();
    co_return json_answer(attempt_json(record, state, *checkpoint, derived));
}

bool is_name(std::string_view text) {
    return !text.empty() && text.size() <= name_bytes_max &&
           std::all_of(text.begin(), text.end(), [](char c) { return c > 0x20 && c < 0x7F; });
}

/// The state stays as it was written, to the last digit.
std::optional<store::Checkpoint> read_checkpoint(std::string_view body) {
    if (body.size() > checkpoint_bytes_max) return std::nullopt;
    const auto document = base::JsonDocument::read(body);
    if (!document || document->kind(base::JsonDocument::root) != base::JsonDocument::Kind::object) return std::nullopt;
    const auto name = base::json_find(*document, "/name");
    const auto state = base::json_find(*document, "/state");
    const std::size_t members = state ? 2 : 1;
    if (!name || document->names(base::JsonDocument::root).size() != members) return std::nullopt;
    store::Checkpoint checkpoint;
    if (document->kind(*name) == base::JsonDocument::Kind::string) checkpoint.name = document->text(*name);
    checkpoint.state = state ? base::json_of(*document, *state) : "null";
    return is_name(checkpoint.name) ? std::optional(std::move(checkpoint)) : std::nullopt;
}

}  // namespace

Task<Answer> show_attempt(const Call& call) {
    const auto began = Clock::now();
    std::vector<std::string> names;
    for (auto& [parameter, value] : parameters_of(call.head)) {
        const bool name = !value.empty() && value.size() <= name_bytes_max && base::is_utf8(value);
        if (parameter != "derive" || !name || names.size() == derived_keys_max)
            co_return problem(400, "The only parameter is derive=NAME, of up to 255 bytes, and up to 100 times.");
        names.push_back(std::move(value));
    }
    const auto found = co_await find_attempt(call);
    if (found.has_error()) co_return unavailable();
    if (!*found) co_return co_await refuse(began);
    const Record& record = **found;
    json::object derived;
    for (const auto& name : names) derived[name] = core::derived_key(record.id, record.created_ms, name);
    co_return co_await with_checkpoint(call, record, record.state, &derived);
}

Task<Answer> put_response(const Call& call) {
    const auto began = Clock::now();
    Members members(call.body);
    const auto stated = read_response(members);
    if (auto fault = members.fault()) co_return std::move(*fault);
    auto& store = call.services.store;
    // Twice: the same request may be under way on another connection, and come first.
    for (int looks = 0; looks < 2; ++looks) {
        const auto found = co_await find_attempt(call);
        if (found.has_error()) co_return unavailable();
        if (!*found) break;
        const Record& record = **found;
        const auto recorded = co_await is_recorded(store, record, stated);
        if (recorded.has_error()) co_return unavailable();
        if (*recorded) co_return co_await with_checkpoint(call, record, State::completed);
        store::Complete completion;
        completion.hold = store::fencing_token(record);
        completion.response = stated.response;
        completion.by = store::Complete::By::upstream;
        const auto changed = co_await store.complete(std::move(completion));
        if (changed.has_error()) co_return unavailable();
        if (*changed == WriteResult::applied) co_return co_await with_checkpoint(call, record, State::completed);
    }
    co_return co_await refuse(began);
}

Task<Answer> put_checkpoint(const Call& call) {
    const auto began = Clock::now();
    const auto checkpoint = read_checkpoint(call.body);
    if (!checkpoint) {
        co_return problem(400,
                          "Send {\"name\": ..., \"state\": ...}, 64 KiB at most: the name has 1 to 255 visible ASCII "
                          "characters, the state is any JSON value.");
    }
    const auto found = co_await find_attempt(call);
    if (found.has_error()) co_return unavailable();
    if (!*found) co_return co_await refuse(began);
    const Record& record = **found;
    store::PutCheckpoint putting{store::fencing_token(record), *checkpoint};
    const auto changed = co_await call.services.store.execute(std::move(putting));
    if (changed.has_error() && changed.error().kind == store::StoreError::Kind::refused) {
        co_return problem(400,
                          "The store cannot hold this state. PostgreSQL takes no \\u0000 in a text, for one, and no "
                          "number beyond its range.");
    }
    if (changed.has_error()) co_return unavailable();
    if (*changed != WriteResult::applied) co_return co_await refuse(began);
    co_return json_answer(attempt_json(record, record.state, checkpoint));
}

}  // namespace oncegate::admin
