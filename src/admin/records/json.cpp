#include "admin/records/json.hpp"

#include <boost/json/array.hpp>
#include <boost/json/serialize.hpp>
#include <utility>

#include "base/text/encoding.hpp"
#include "base/text/time.hpp"
#include "core/credentials/binding.hpp"
#include "core/delivery/dead_letter.hpp"
#include "core/delivery/ordering.hpp"
#include "core/delivery/retry_schedule.hpp"
#include "core/record/summary.hpp"
#include "core/response/server_error.hpp"
#include "idempotency/delivery/message.hpp"

namespace oncegate::admin {

namespace json = boost::json;
using core::Record;
using core::State;

namespace {

bool is_unresolved(State state) { return state == State::in_flight || state == State::unknown; }

json::value time_or_null(std::int64_t unix_ms) {
    return unix_ms > 0 ? json::value(base::format_time(unix_ms)) : json::value();
}

json::value text_or_null(std::string_view text) { return text.empty() ? json::value() : json::value(text); }

json::array headers_json(const http::Fields& fields) {
    json::array pairs;
    for (const auto field : fields) pairs.push_back(json::array{field.name, as_utf8(field.value)});
    return pairs;
}

json::value order_json(const store::DeliveryStatus& request, bool is_passed) {
    if (!request.entity) return nullptr;
    return json::object{{"entity", base::to_hex(*request.entity)},
                        {"position", core::arrival_sort_key(request.sequence, request.created_ms)},
                        {"passed", is_passed}};
}

json::value delivery_json(const Record& record, const RecordRoutes& routes, const RecordDetails& details) {
    const auto& request = details.request;
    if (!request) return nullptr;
    const auto attempts = core::counted_attempts(routes.delivery_of(record), request->tries, request->cause.kind);
    const bool needs_consent = is_maybe_executed(details) && !allows_duplicates(routes.config(), record);
    return json::object{{"attempts", attempts},
                        {"next_attempt_at", request->dead_lettered ? json::value() : time_or_null(request->due_ms)},
                        {"cause", text_or_null(base::name_of(request->cause.kind))},
                        {"reason", text_or_null(core::cause_text(request->cause))},
                        {"maybe_executed", is_maybe_executed(details)},
                        {"needs_consent", needs_consent},
                        {"order", order_json(*request, details.is_passed)}};
}

json::value request_json(const std::optional<core::RequestSummary>& summary) {
    if (!summary) return nullptr;
    return json::object{{"method", summary->method},
                        {"host", summary->host},
                        {"path", summary->path},
                        {"upstream", summary->upstream},
                        {"request_id", summary->request_id}};
}

json::object labels_json(const std::optional<core::RequestSummary>& summary) {
    json::object labels;
    if (!summary) return labels;
    for (const auto& label : summary->labels) labels[label.name] = label.value;
    return labels;
}

const core::Cause& display_cause(const Record& record, const RecordDetails& details) {
    const bool dead_lettered = details.request && details.request->dead_lettered && !details.request->cause.empty();
    return dead_lettered ? details.request->cause : record.cause;
}

json::array release_effects_json(const Record& record, const RecordDetails& details) {
    const auto effects = release_effects(record, details);
    return json::array(effects.begin(), effects.end());
}

}  // namespace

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

std::optional<std::int64_t> parse_time(std::string_view text) {
    const auto timestamp = core::parse_timestamp(text);
    if (!timestamp) return std::nullopt;
    const auto fraction = timestamp->fraction;
    std::int64_t unix_ms = timestamp->time.time_since_epoch().count();
    for (std::size_t i = 0; i < 3; ++i) unix_ms = unix_ms * 10 + (i < fraction.size() ? fraction[i] - '0' : 0);
    return unix_ms + (fraction.find_first_not_of('0', 3) == std::string_view::npos ? 0 : 1);
}

std::string_view display_state(const Record& record, const RecordDetails& details) {
    if (record.state != State::unknown || !details.request) return base::name_of(record.state);
    return details.request->dead_lettered ? undelivered : in_flight;
}

bool has_state(const Record& record, const RecordDetails& details, std::string_view name) {
    if (name != blocked) return display_state(record, details) == name;
    return record.state == State::unknown && !details.request && !core::is_resolved_by_retry(record);
}

bool is_maybe_executed(const RecordDetails& details) {
    return details.request && details.request->dead_lettered && details.request->maybe_executed;
}

bool is_discarded(const Record& record) {
    return record.state == State::not_replayable && record.cause.kind == core::Cause::Kind::superseded;
}

std::vector<std::string_view> release_effects(const Record& record, const RecordDetails& details) {
    // A response that the upstream did not send, or a server error, does not show that the request had an effect.
    const bool has_upstream_result = record.state == State::completed && record.cause.empty() &&
                                     record.response != nullptr && !core::is_server_error(*record.response);
    std::vector<std::string_view> effects;
    if (record.fingerprint.operation) {
        effects.emplace_back("has_receipt");
    } else {
        // A discarded event may have had a failed attempt.
        const bool is_unstored = record.state == State::not_replayable && !is_discarded(record);
        effects.emplace_back(has_upstream_result || is_unstored ? "has_executed" : "may_have_executed");
    }
    // A record in flight can be released only while its stored request is queued.
    if (details.request || record.state == State::in_flight) effects.emplace_back("discards_request");
    return effects;
}

std::vector<State> stored_states(std::string_view name) {
    if (name == undelivered || name == blocked) return {State::unknown};
    if (name == in_flight) return {State::in_flight, State::unknown};
    for (const auto state : {State::unknown, State::completed, State::not_replayable, State::tombstone}) {
        if (base::name_of(state) == name) return {state};
    }
    return {};
}

std::string record_json(const Record& record, const RecordRoutes& routes, const RecordDetails& details,
                        const core::LogIdCodec& log_ids, Detail detail) {
    const auto* response = record.response.get();
    const auto summary = core::decode_summary(record.summary);
    json::object out{{"id", base::to_hex(record.id)},
                     {"route", routes.name_of(record)},
                     {"state", display_state(record, details)},
                     {"attempt", record.attempt},
                     {"instance", text_or_null(record.instance)},
                     {"request", request_json(summary)},
                     {"labels", labels_json(summary)},
                     {"created_at", time_or_null(record.created_ms)},
                     {"lease_until", is_unresolved(record.state) ? time_or_null(record.lease_until_ms) : json::value()},
                     {"completed_at", time_or_null(record.completed_ms.value_or(0))},
                     {"expires_at", time_or_null(record.expires_ms)},
                     {"cause", text_or_null(base::name_of(display_cause(record, details).kind))},
                     {"reason", text_or_null(core::cause_text(display_cause(record, details)))},
                     {"fingerprint", base::to_hex(record.fingerprint.digest)},
                     {"key_hash", log_ids.encode_record(record.id)},
                     {"operation_id", text_or_null(core::operation_id(record.fingerprint))},
                     {"trace_id", text_or_null(record.trace.trace())},
                     {"delivery", delivery_json(record, routes, details)},
                     {"release_effects", release_effects_json(record, details)},
                     {"status", response != nullptr ? json::value(response->status) : json::value()},
                     {"body_bytes", response != nullptr ? json::value(response->body_bytes) : json::value()}};
    if (response != nullptr && core::is_server_error(*response)) out["server_error"] = true;
    if (const auto names = summary ? routes.missing_labels(record, *summary) : std::vector<std::string>();
        !names.empty())
        out["missing_labels"] = json::array(names.begin(), names.end());
    if (details.is_partial_match) out["partial_match"] = true;
    if (detail != Detail::summary && routes.delivery_of(record) == core::Delivery::async) out["async"] = true;
    if (detail == Detail::with_response) {
        out["headers"] = response != nullptr ? json::value(headers_json(response->fields)) : json::value();
        if (response != nullptr && !response->trailers.empty()) out["trailers"] = headers_json(response->trailers);
        out["body"] = details.body ? json::value(base::encode_base64(*details.body)) : json::value();
    }
    return json::serialize(out);
}

Task<store::StoreResult<std::optional<std::string>>> load_body(store::Store& store, const Record& record) {
    const auto& response = *record.response;
    if (response.body_bytes > max_displayed_body) co_return std::optional<std::string>();
    std::string body = response.body;
    store::GetChunk query;
    query.id = record.id;
    query.attempt = record.attempt;
    query.created_ms = record.created_ms;
    for (; query.index < response.chunks; ++query.index) {
        auto chunk = co_await store.execute(query);
        if (chunk.has_error()) co_return std::move(chunk).error();
        if (!*chunk) co_return std::optional<std::string>();
        body.append(**chunk);
    }
    co_return std::optional<std::string>(std::move(body));
}

Task<store::StoreResult<RecordDetails>> load_details(store::Store& store, const Record& record, Detail detail) {
    RecordDetails details;
    const bool full = detail != Detail::summary;
    if (record.state == State::unknown || (full && record.state == State::in_flight)) {
        const store::FindRequest query{record.id};
        auto request = co_await store.execute(query);
        if (request.has_error()) co_return std::move(request).error();
        if (*request && (*request)->created_ms == record.created_ms) details.request = std::move(*request);
    }
    // A request that is in flight can be marked as a dead letter while it is being sent.
    if (details.request && record.state == State::unknown) {
        const auto passed = co_await idempotency::is_passed(store, *details.request);
        if (passed.has_error()) co_return passed.error();
        details.is_passed = *passed;
        if (core::may_outlive_receipt(record)) details.request->maybe_executed = true;
    }
    if (detail == Detail::with_response && record.response) {
        auto body = co_await load_body(store, record);
        if (body.has_error()) co_return std::move(body).error();
        details.body = std::move(*body);
    }
    co_return details;
}

}  // namespace oncegate::admin
