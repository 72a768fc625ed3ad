#pragma once
// The admin listener without sockets, on a store in memory; and another process that works on the same store.

#include <boost/asio/io_context.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "admin/server.hpp"
#include "core/record/owner_token.hpp"
#include "store/batcher.hpp"
#include "support/run.hpp"
#include "support/store/memory_backend.hpp"

namespace oncegate::test {

struct FixedStatus final : admin::Status {
    std::vector<std::string> reasons;
    std::shared_ptr<config::Config> loaded = std::make_shared<config::Config>();
    std::vector<std::string> reasons_not_ready() const override { return reasons; }
    std::shared_ptr<const config::Config> config() const override { return loaded; }
};

/// A store of one io_context, as each process has it.
struct Elsewhere {
    explicit Elsewhere(MemoryDatabase& database) {
        std::vector<std::unique_ptr<store::Backend>> backends;
        backends.push_back(database.connect(io.get_executor()));
        store = store::make_batched_store(io.get_executor(), std::move(backends), {}, observer);
    }

    /// Claims a key as the proxy does, for an attempt that the caller settles.
    store::FencingToken claim(std::uint8_t key, store::milliseconds lease = std::chrono::minutes(1)) {
        store::Claim wanted;
        wanted.lease = lease;
        return claim(key, std::move(wanted));
    }
    store::FencingToken claim_with_request(std::uint8_t key) {
        auto request = std::make_shared<store::StoredRequest>();
        request->body = "message";
        store::Claim wanted;
        wanted.request = std::move(request);
        return claim(key, std::move(wanted));
    }
    store::FencingToken claim(std::uint8_t key, store::Claim wanted) {
        wanted.id.fill(key);
        wanted.owner = core::new_owner_token(std::chrono::system_clock::now());
        wanted.route = "pay";
        wanted.take_over_unknown = true;
        store::FencingToken token;
        token.id = wanted.id;
        token.owner = wanted.owner;
        const auto claimed = std::get<store::Claimed>(*run(io, store->claim(std::move(wanted))));
        token.attempt = claimed.attempt;
        token.created_ms = claimed.created_ms;
        return token;
    }
    void complete(const store::FencingToken& token, std::string body) {
        auto response = std::make_shared<core::StoredResponse>();
        response->status = 201;
        response->fields = {{"X-A", "1"}};
        response->body_bytes = body.size();
        response->body = std::move(body);
        run(io, store->complete(store::Complete{token, core::State::completed, std::move(response), {}}));
    }
    void lose(const store::FencingToken& token) {
        run(io, store->mark_unknown(store::MarkUnknown{token, "it broke off"}));
    }

    boost::asio::io_context io;
    telemetry::Metrics observer{"1.2.3"};
    std::unique_ptr<store::Store> store;
};

class Desk {
 public:
    Desk() : here_(database) {}

    admin::Response ask(std::string method, std::string target, std::string body = {}, http::Fields fields = {}) {
        return run(here_.io, server_.respond(request(std::move(method), std::move(target), std::move(fields)),
                                             std::move(body), "192.0.2.1"));
    }
    boost::json::value get(std::string target) { return boost::json::parse(ask("GET", std::move(target)).body); }

    /// Has `meanwhile` happen between the first thing that the answer asks of the store and the next.
    template <class Meanwhile>
    admin::Response ask_while(std::string target, std::string body, Meanwhile meanwhile) {
        std::optional<admin::Response> answer;
        database.hold();
        boost::asio::co_spawn(
            here_.io,
            keep_result(server_.respond(request("POST", std::move(target), {}), std::move(body), "192.0.2.1"), answer),
            [](const std::exception_ptr&) {});
        here_.io.restart();
        here_.io.poll();  // it waits for the store
        database.let_go();
        database.hold();
        here_.io.poll();  // it has had its first answer, and waits again
        database.let_go();
        meanwhile();
        run_until(here_.io, [&] { return answer.has_value(); });
        return std::move(*answer);
    }

    MemoryDatabase database;
    Elsewhere proxy{database};
    FixedStatus status;
    config::Config& config = *status.loaded;
    telemetry::Metrics metrics{"1.2.3"};
    telemetry::Logger log{config::Log()};

 private:
    static http::RequestHead request(std::string method, std::string target, http::Fields fields) {
        http::RequestHead head;
        head.method = std::move(method);
        head.target = std::move(target);
        head.fields = std::move(fields);
        if (!head.fields.contains("Content-Type")) head.fields.add("Content-Type", "application/json");
        return head;
    }

    Elsewhere here_;
    core::LogIdCodec log_ids_{"test"};
    telemetry::RecentRequests recent_;
    admin::AdminServer server_{admin::Services{status, metrics, *here_.store, log, log_ids_, recent_}};
};

/// The id that Elsewhere::claim(key) has, in hexadecimal.
inline std::string id_of(std::uint8_t key) {
    core::RecordId id{};
    id.fill(key);
    return base::to_hex(id);
}

}  // namespace oncegate::test
