// Finding records and looking at them.

#include <boost/json/serialize.hpp>
#include <charconv>
#include <chrono>
#include <utility>

#include "admin/api/json_body.hpp"
#include "admin/records/handlers.hpp"
#include "admin/records/json.hpp"
#include "admin/records/lookup.hpp"

namespace oncegate::admin {

using core::Record;

namespace {

constexpr std::size_t page_default = 100;
constexpr std::size_t page_max = 1000;

/// A page of a large store that has few records of the wanted kind is cut short, and the next one goes on.
constexpr std::chrono::milliseconds search_time{1'000};

struct Question {
    std::string state;  ///< empty: any
    std::string route;
    std::string cursor;
    std::size_t limit = page_default;
};

Result<Question, Answer> read_question(const Call& call) {
    Question question;
    for (auto& [name, value] : parameters_of(call.head)) {
        if (name == "state") {
            if (!value.empty() && states_called(value).empty()) {
                return problem(400, "state must be one of " + std::string(state_words) + ".");
            }
            question.state = std::move(value);
        } else if (name == "route") {
            question.route = std::move(value);
        } else if (name == "cursor") {
            question.cursor = std::move(value);
        } else if (name == "limit") {
            const auto* const end = value.data() + value.size();
            const auto [stopped, error] = std::from_chars(value.data(), end, question.limit);
            const bool number = error == std::errc() && stopped == end;
            if (!number || question.limit == 0 || question.limit > page_max)
                return problem(400, "limit must be a number from 1 to 1000.");
        } else {
            return problem(400, "The parameters are state, route, limit and cursor.");
        }
    }
    return question;
}

/// The answer as it grows.
class Listing {
 public:
    explicit Listing(const Call& call, const Question& question) : call_(call), question_(question) {}

    /// Adds the record when it is of the wanted state; what became of its request decides with.
    Task<std::optional<store::StoreError>> add(const Record& record) {
        auto beside = co_await look_beside(call_.services.store, record, Shown::in_a_list);
        if (beside.has_error()) co_return std::move(beside).error();
        if (!question_.state.empty() && state_of(record, *beside) != question_.state) co_return std::nullopt;
        text_.append(count_++ == 0 ? "" : ",");
        text_.append(record_json(record, *beside, call_.services.log_names, Shown::in_a_list));
        co_return std::nullopt;
    }

    std::size_t room() const { return question_.limit - count_; }
    bool goes_on() const { return room() > 0 && std::chrono::steady_clock::now() - began_ < search_time; }

    Answer answer(const std::string& next) const {
        std::string quoted = "null";
        if (!next.empty()) quoted = boost::json::serialize(boost::json::string_view(next));
        return json_answer("{\"records\":[" + text_ + "],\"next\":" + quoted + "}");
    }

 private:
    const Call& call_;
    const Question& question_;
    std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
    std::string text_;
    std::size_t count_ = 0;
};

/// A cursor that is none is the caller's fault, whatever the store says of it.
Answer listing_fault(const store::StoreError& fault, const Question& question) {
    if (fault.kind == store::StoreError::Kind::refused && !question.cursor.empty())
        return problem(400, "The store cannot go on from this cursor: take it from the page before, or begin anew.");
    return problem(fault);
}

Task<Answer> list_by_state(const Call& call, Question question) {
    Listing listing(call, question);
    store::ListRecords wanted;
    wanted.route = question.route;
    wanted.cursor = question.cursor;
    wanted.states = states_called(question.state);
    do {
        wanted.limit = listing.room();
        auto page = co_await call.services.store.execute(wanted);
        if (page.has_error()) co_return listing_fault(page.error(), question);
        for (const auto& record : page->records) {
            const auto fault = co_await listing.add(record);
            if (fault) co_return problem(*fault);
        }
        wanted.cursor = std::move(page->next);
    } while (!wanted.cursor.empty() && listing.goes_on());
    co_return listing.answer(wanted.cursor);
}

/// Requests that were given up are found by themselves: they are few, and their records many.
Task<Answer> list_undelivered(const Call& call, Question question) {
    Listing listing(call, question);
    store::ListDeadLetters wanted;
    if (!question.cursor.empty()) {
        wanted.after = read_id(question.cursor);
        if (!wanted.after) co_return problem(400, "This cursor is none.");
    }
    for (bool more = true; more && listing.goes_on();) {
        wanted.limit = listing.room();
        const auto page = co_await call.services.store.execute(wanted);
        if (page.has_error()) co_return problem(page.error());
        for (const auto& request : *page) {
            wanted.after = request.id;
            if (!question.route.empty() && request.route != question.route) continue;
            const store::Lookup lookup{request.id};
            const auto record = co_await call.services.store.lookup(lookup);
            if (record.has_error()) co_return problem(record.error());
            if (!*record) continue;
            const auto fault = co_await listing.add(**record);
            if (fault) co_return problem(*fault);
        }
        more = page->size() == wanted.limit;
        if (!more) wanted.after.reset();
    }
    co_return listing.answer(wanted.after ? base::to_hex(*wanted.after) : std::string());
}

/// `without`: what is said when there is none.
Task<Answer> show(const Call& call, core::RecordId id, std::string_view without) {
    auto& store = call.services.store;
    const store::Lookup lookup{id};
    const auto record = co_await store.lookup(lookup);
    if (record.has_error()) co_return problem(record.error());
    if (!*record) co_return problem(404, without);
    const auto beside = co_await look_beside(store, **record, Shown::whole);
    if (beside.has_error()) co_return problem(beside.error());
    co_return json_answer(record_json(**record, *beside, call.services.log_names, Shown::whole));
}

}  // namespace

Task<Answer> list_records(const Call& call) {
    auto question = read_question(call);
    if (question.has_error()) co_return std::move(question).error();
    if (question->state == undelivered) co_return co_await list_undelivered(call, std::move(*question));
    co_return co_await list_by_state(call, std::move(*question));
}

Task<Answer> show_record(const Call& call) {
    const auto id = co_await named_record(call);
    if (id.has_error()) co_return id.error();
    co_return co_await show(call, *id, "There is no such record: its key is free.");
}

Task<Answer> look_up_record(const Call& call) {
    constexpr std::size_t name_bytes_max = 1024;
    Members members(call.body);
    const auto name = members.need_text("route", name_bytes_max);
    const auto* scope = members.take("scope");
    const auto* key = members.take("key");
    if (key == nullptr) members.complain("\"key\" is needed.");
    if (auto fault = members.fault()) co_return std::move(*fault);

    const auto config = call.services.status.config();
    const auto* route = find_keyed_route(*config, name);
    if (route == nullptr) co_return problem(404, "No route of this name has an idempotency policy.");
    const auto values = read_scope(*route, scope);
    if (values.has_error()) co_return problem(400, values.error());
    const auto text = read_key(route->policy->key, *key);
    if (!text) co_return problem(400, "\"key\" must be a text, or an array of the texts that make it.");
    co_return co_await show(call, core::make_record_id(*values, *text),
                            "No record has this key in this scope: it is free there, or the scope was another one.");
}

}  // namespace oncegate::admin
