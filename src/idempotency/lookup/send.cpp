#include "idempotency/lookup/send.hpp"

#include <fmt/format.h>

#include "async/with_timeout.hpp"
#include "base/text/ascii.hpp"
#include "proxy/subrequest.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::size_t max_lookup_body_bytes = 1U << 20;

/// Counts the body of a response in the budget. All lookups are one client, which may hold a quarter of the budget. If
/// they could fill it, the requests themselves would be refused.
class LookupMemory {
 public:
    explicit LookupMemory(async::Budget& budget) : account_(budget, budget.client("identity lookups")) {}

    bool reserve(std::size_t bytes) {
        const auto& budget = account_.budget();
        const auto others = budget.held(account_.client(), memory) - charge_.size();
        is_exhausted_ = !charge_.try_resize(bytes) || (charge_.size() > 0 && others + bytes > budget.limit(memory) / 4);
        return !is_exhausted_;
    }
    bool is_exhausted() const { return is_exhausted_; }

 private:
    static constexpr auto memory = async::Resource::memory;

    async::Account account_;
    async::Charge charge_{&account_, memory};
    bool is_exhausted_ = false;
};

/// Adds the headers that are the same for every token, and the trace.
void complete_lookup(const proxy::RequestContext& request, http::Fields& fields) {
    if (!fields.contains("User-Agent")) fields.add("User-Agent", "oncegate");
    if (!fields.contains("Accept")) fields.add("Accept", "application/json");
    fields.set("Accept-Encoding", "identity");
    fields.set("Cache-Control", "no-cache, no-store");
    const auto& info = request.info;
    if (request.route.sets_forwarding_headers())
        inject_trace(info.tracing, child_number(telemetry::Dependency::authorization, info.authorization.count()),
                     fields);
}

LookupOutcome read_lookup(const core::IdentityLookup& rule, const http::RequestHead& head,
                          const codec::BufferedResponse& response) {
    const int status = response.head.status;
    LookupOutcome outcome{{core::classify_failed_lookup(status)}};
    if (status != 200) {
        outcome.cause = fmt::format("the status is {}", status);
        if (status == 401) outcome.challenge = response.head.fields.combined("WWW-Authenticate").value_or("");
    } else if (const auto user = core::read_user(rule, head, response.head.fields, response.body)) {
        outcome.found = {core::LookupResult::identified, *user};
    } else {
        outcome.cause = user.error().message;
    }
    return outcome;
}

}  // namespace

http::RequestHead lookup_head(const proxy::RequestContext& request) {
    const auto& policy = *request.route.policy;
    auto head = request.upstream_head();
    head.method = "GET";
    head.target = policy.credentials.lookup.value().get;
    head.fields.remove_if([&](const http::FieldView& field) {
        const auto is_field = [&](const auto& set) { return base::iequals(set.first, field.name); };
        if (std::ranges::none_of(request.route.request_headers.set, is_field))
            return !core::is_sent_in_lookup(policy, field.name);
        return base::iequals(field.name, "Cookie") || base::cgi_name_starts_with(field.name, "Content-");
    });
    return head;
}

Task<LookupOutcome> send_lookup(LookupTurns& turns, const proxy::RequestContext& request, http::RequestHead head) {
    using Kind = codec::StreamError::Kind;
    auto& pool = request.worker_config.lookup_pool(request.route.upstream);
    const auto& name = request.upstream().name;
    const auto turn = co_await turns.acquire(name, pool.capacity());
    if (!turn) {
        co_return LookupOutcome{{},
                                fmt::format("it was not sent after waiting {} s for other lookups, which are slow or "
                                            "exceed half of upstreams.{}.pool.max_connections",
                                            LookupTurns::longest_wait.count(), name)};
    }
    complete_lookup(request, head.fields);
    LookupMemory memory(request.process.budget);
    const std::function<bool(std::size_t)> reserve = std::bind_front(&LookupMemory::reserve, &memory);
    const codec::FetchLimits limits{lookup_timeout, lookup_timeout, max_lookup_body_bytes, &reserve};
    auto sending = proxy::subrequest(request, request.route.upstream, head, limits, request.info.authorization,
                                     codec::Timeout(0), &pool);
    const auto response = co_await async::with_timeout(lookup_timeout, std::move(sending));
    if (!response || (!*response && response->error().kind == Kind::timeout)) {
        turns.report_timeout(name);
        co_return LookupOutcome{{}, fmt::format("no response arrived within {} s", lookup_timeout.count())};
    }
    if (*response || response->error().kind == Kind::malformed) turns.report_response(name, pool.capacity());
    if (*response) co_return read_lookup(request.route.policy->credentials.lookup.value(), head, **response);
    if (memory.is_exhausted()) co_return LookupOutcome{{}, "server.limits.memory has no room for the response"};
    co_return LookupOutcome{{.is_refused = response->error().may_be_restart}, response->error().message};
}

}  // namespace oncegate::idempotency
