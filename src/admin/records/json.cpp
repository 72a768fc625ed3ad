#include "admin/records/json.hpp"

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstdlib>
#include <utility>

#include "base/text/base64.hpp"
#include "base/text/utf8.hpp"
#include "config/units.hpp"
#include "core/record/retry_schedule.hpp"

namespace oncegate::admin {

namespace json = boost::json;
using core::Record;
using core::State;

namespace {

bool is_open(State state) { return state == State::in_flight || state == State::unknown; }

/// "2026-01-31T12:00:00.250Z"
json::value time_or_null(std::int64_t unix_ms) { return unix_ms > 0 ? json::value(time_text(unix_ms)) : json::value(); }

json::value text_or_null(std::string_view text) { return text.empty() ? json::value() : json::value(text); }

/// JSON is UTF-8; what a server wrote in a header need not be.
std::string as_utf8(std::string_view bytes) {
    if (base::is_utf8(bytes)) return std::string(bytes);
    std::string out;
    for (const char c : bytes) {
        const auto byte = static_cast<unsigned char>(c);
        if (byte < 0x80) {
            out.push_back(c);
        } else {
            out.push_back(static_cast<char>(0xC0 | byte >> 6));
            out.push_back(static_cast<char>(0x80 | (byte & 0x3F)));
        }
    }
    return out;
}

json::array headers_json(const http::Fields& fields) {
    json::array pairs;
    for (const auto field : fields) pairs.push_back(json::array{field.name, as_utf8(field.value)});
    return pairs;
}

/// An open outcome counts for a whole lifetime from its owner's last sign of life (R107, store/record_rules).
std::int64_t expiry_of(const Record& record) {
    if (!is_open(record.state)) return record.expires_ms;
    return std::max(record.expires_ms, record.lease_until_ms + (record.expires_ms - record.created_ms));
}

json::value delivery_json(const Beside& beside) {
    const auto& request = beside.request;
    if (!request) return nullptr;
    return json::object{{"tries", request->tries},
                        {"next_at", request->given_up ? json::value() : time_or_null(request->due_ms)},
                        {"reason", text_or_null(request->reason)},
                        {"perhaps_executed", is_perhaps_executed(beside)}};
}

std::string_view reason_of(const Record& record, const Beside& beside) {
    const bool given_up = beside.request && beside.request->given_up && !beside.request->reason.empty();
    return given_up ? beside.request->reason : record.reason;
}

}  // namespace

std::string time_text(std::int64_t unix_ms) {
    using namespace std::chrono;
    const sys_time<milliseconds> when{milliseconds(unix_ms)};
    const auto day = floor<days>(when);
    const hh_mm_ss clock{when - day};
    const auto padded = [](auto number, std::size_t digits) {
        const auto text = std::to_string(number);
        return std::string(digits - std::min(digits, text.size()), '0') + text;
    };
    return config::date_text(day) + "T" + padded(clock.hours().count(), 2) + ":" + padded(clock.minutes().count(), 2) +
           ":" + padded(clock.seconds().count(), 2) + "." + padded(clock.subseconds().count(), 3) + "Z";
}

std::string_view word(State state) {
    switch (state) {
        case State::in_flight: return in_flight;
        case State::unknown: return "unknown";
        case State::completed: return "completed";
        case State::not_replayable: return "not_replayable";
        case State::tombstone: return "tombstone";
    }
    std::abort();
}

std::string_view state_of(const Record& record, const Beside& beside) {
    if (record.state != State::unknown || !beside.request) return word(record.state);
    return beside.request->given_up ? undelivered : in_flight;
}

bool is_perhaps_executed(const Beside& beside) {
    return beside.request && beside.request->given_up && beside.request->maybe_executed;
}

std::vector<State> states_called(std::string_view name) {
    if (name == undelivered) return {State::unknown};
    if (name == in_flight) return {State::in_flight, State::unknown};
    for (const auto state : {State::unknown, State::completed, State::not_replayable, State::tombstone}) {
        if (word(state) == name) return {state};
    }
    return {};
}

std::string recovery_point_json(const std::optional<store::Checkpoint>& checkpoint) {
    if (!checkpoint) return "null";
    // The state is JSON already, and stays as it was written.
    return "{\"name\":" + json::serialize(json::string_view(checkpoint->name)) + ",\"state\":" + checkpoint->state +
           "}";
}

std::string record_json(const Record& record, const Beside& beside, const core::LogIdCodec& log_names, Shown shown) {
    const auto* response = record.response.get();
    json::object out{{"id", base::to_hex(record.id)},
                     {"route", record.route},
                     {"state", state_of(record, beside)},
                     {"attempt", record.attempt},
                     {"created_at", time_or_null(record.created_ms)},
                     {"lease_until", is_open(record.state) ? time_or_null(record.lease_until_ms) : json::value()},
                     {"completed_at", time_or_null(record.completed_ms.value_or(0))},
                     {"expires_at", time_or_null(expiry_of(record))},
                     {"reason", text_or_null(reason_of(record, beside))},
                     {"fingerprint", base::to_hex(record.fingerprint.digest)},
                     {"key_hash", log_names.of_record(record.id)},
                     {"trace_id", text_or_null(record.trace.trace())},
                     {"delivery", delivery_json(beside)},
                     {"status", response != nullptr ? json::value(response->status) : json::value()},
                     {"body_bytes", response != nullptr ? json::value(response->body_bytes) : json::value()}};
    if (shown == Shown::whole) {
        out["headers"] = response != nullptr ? json::value(headers_json(response->fields)) : json::value();
        out["body"] = beside.body ? json::value(base::encode_base64(*beside.body)) : json::value();
    }
    auto text = json::serialize(out);
    text.pop_back();
    return text.append(",\"recovery_point\":").append(recovery_point_json(beside.checkpoint)).append("}");
}

Task<store::StoreResult<std::optional<std::string>>> body_of(store::Store& store, const Record& record) {
    const auto& response = *record.response;
    if (response.body_bytes > shown_body_max) co_return std::optional<std::string>();
    std::string body = response.body;
    store::GetChunk wanted;
    wanted.id = record.id;
    wanted.attempt = record.attempt;
    wanted.created_ms = record.created_ms;
    for (; wanted.index < response.chunks; ++wanted.index) {
        auto piece = co_await store.get_chunk(wanted);
        if (piece.has_error()) co_return std::move(piece).error();
        if (!*piece) co_return std::optional<std::string>();
        body.append(**piece);
    }
    co_return std::optional<std::string>(std::move(body));
}

Task<store::StoreResult<Beside>> look_beside(store::Store& store, const Record& record, Shown shown) {
    Beside beside;
    const bool whole = shown == Shown::whole;
    if (record.state == State::unknown || (whole && record.state == State::in_flight)) {
        const store::FindRequest question{record.id};
        auto request = co_await store.execute(question);
        if (request.has_error()) co_return std::move(request).error();
        if (*request && (*request)->created_ms == record.created_ms) beside.request = std::move(*request);
    }
    if (whole || is_open(record.state)) {
        const store::GetCheckpoint question{record.id, record.created_ms};
        auto checkpoint = co_await store.execute(question);
        if (checkpoint.has_error()) co_return std::move(checkpoint).error();
        beside.checkpoint = std::move(*checkpoint);
    }
    if (whole && record.response) {
        auto body = co_await body_of(store, record);
        if (body.has_error()) co_return std::move(body).error();
        beside.body = std::move(*body);
    }
    co_return beside;
}

}  // namespace oncegate::admin
