// Every record of one scope, or of one route, taken away: a customer who leaves, a secret that was in a response.

#include <boost/asio/this_coro.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <utility>

#include "admin/api/audit.hpp"
#include "admin/records/handlers.hpp"
#include "admin/records/lookup.hpp"
#include "async/task_set.hpp"

namespace oncegate::admin {

namespace json = boost::json;
using store::StoreError;
using store::WriteResult;

namespace {

/// The records of a page go together, so that the store commits them as one.
constexpr std::size_t page_records = 100;

/// What takes longer takes several requests.
constexpr std::chrono::milliseconds erasing_time{5'000};

/// One request's work.
class Erasure {
 public:
    /// `wanted`: which records, and where an earlier request's walk through them stopped.
    Erasure(store::Store& store, store::ListRecords wanted, std::string reason)
        : store_(store), wanted_(std::move(wanted)), reason_(std::move(reason)) {
        wanted_.limit = page_records;
    }

    /// Walks until a walk has met nothing to take away: it can miss what moves meanwhile. One that an earlier request
    /// began is only ended.
    Task<void> run() {
        const bool resumed = !wanted_.cursor.empty();
        for (std::size_t before = 0;; before = erased_) {
            in_flight_ = 0;
            const bool whole = co_await walk();
            if (!whole || resumed || erased_ == before) co_return;
        }
    }

    std::size_t erased() const { return erased_; }
    std::size_t in_flight() const { return in_flight_; }        ///< met by the last walk
    const std::string& next() const { return wanted_.cursor; }  ///< where time ran out; empty: it did not
    const std::optional<StoreError>& fault() const { return fault_; }

 private:
    /// False when it was not finished.
    Task<bool> walk() {
        do {
            auto page = co_await store_.execute(wanted_);
            if (page.has_error()) {
                fault_ = std::move(page).error();
                co_return false;
            }
            co_await take_away(page->records);
            if (fault_) co_return false;
            wanted_.cursor = std::move(page->next);
        } while (!wanted_.cursor.empty() && std::chrono::steady_clock::now() - began_ < erasing_time);
        co_return wanted_.cursor.empty();
    }

    Task<void> take_away(const std::vector<core::Record>& records) {
        async::TaskSet tasks(co_await asio::this_coro::executor, [](const std::exception_ptr&) {});
        for (const auto& record : records) tasks.spawn(take_away(record.id));
        co_await tasks.wait_empty();
    }

    Task<void> take_away(core::RecordId id) {
        store::Delete withdrawal{id, reason_};
        withdrawal.spares_waiting = true;  // its sender may have been told that it will be delivered
        auto outcome = co_await store_.delete_record(std::move(withdrawal));
        if (outcome.has_error()) {
            fault_ = std::move(outcome).error();
        } else {
            ++(*outcome == WriteResult::applied ? erased_ : in_flight_);
        }
    }

    store::Store& store_;
    store::ListRecords wanted_;
    std::string reason_;
    std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
    std::size_t erased_ = 0;
    std::size_t in_flight_ = 0;
    std::optional<StoreError> fault_;
};

/// What the ids of the scope begin with, in hexadecimal.
std::string beginning_of(const core::ScopePrefix& scope) {
    core::RecordId id{};
    std::copy(scope.begin(), scope.end(), id.begin());
    return base::to_hex(id, 2 * scope.size());
}

bool is_true(const json::value* value) { return value != nullptr && value->is_bool() && value->get_bool(); }

End end_of(const Erasure& erasure) {
    const bool more = !erasure.next().empty();
    const json::object counts{{"erased", erasure.erased()},
                              {"in_flight", erasure.in_flight()},
                              {"more", more},
                              {"next", more ? json::value(erasure.next()) : json::value()}};
    auto text = json::serialize(counts);
    if (erasure.fault()) return {problem(*erasure.fault()), "failed after " + text + ": " + erasure.fault()->detail};
    return {json_answer(text), text};
}

}  // namespace

Task<Answer> erase_scope(const Call& call) {
    constexpr std::size_t name_bytes_max = 1024;
    store::ListRecords wanted;
    Members members(call.body);
    auto deed = read_deed("erase", members);
    deed.route = members.need_text("route", name_bytes_max);
    const auto* scope = members.take("scope");
    const auto* all = members.take("all");
    wanted.cursor = members.text("cursor", name_bytes_max);
    if (all != nullptr && !all->is_bool()) members.complain("\"all\" must be true or false.");
    if (is_true(all) && scope != nullptr) members.complain("\"all\" and \"scope\" exclude each other.");
    if (auto fault = members.fault()) co_return std::move(*fault);

    const auto config = call.services.status.config();
    const auto* route = find_keyed_route(*config, deed.route);
    if (route == nullptr) co_return problem(404, "No route of this name has an idempotency policy.");
    if (is_true(all)) {
        wanted.route = deed.route;
    } else {
        const auto values = read_scope(*route, scope, Unsaid::refused);
        if (values.has_error())
            co_return problem(400, values.error() + " Every record of the route, whatever its scope: \"all\": true.");
        const auto prefix = core::prefix_of(*values);
        wanted.beginning.assign(prefix.begin(), prefix.end());
        deed.record = beginning_of(prefix);
    }
    deed.record.append("*");

    Erasure erasure(call.services.store, std::move(wanted), deed.reason);
    co_await erasure.run();
    co_return ended(call, deed, end_of(erasure));
}

}  // namespace oncegate::admin
