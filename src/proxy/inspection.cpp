#include "proxy/inspection.hpp"

#include "async/work_queue.hpp"
#include "base/json/document.hpp"
#include "http/content_coding.hpp"

namespace oncegate::proxy {

namespace {

/// The maximum time for which a function runs on the event loop.
constexpr std::uint64_t inline_nanoseconds_max = 2'000'000;
/// The maximum wait for the worker's thread, and then for memory.
constexpr std::chrono::seconds inspection_timeout{10};
/// A job up to this size does not wait for the jobs of other workers.
constexpr std::uint64_t small_job_bytes = 4U << 20;

/// One call of a BodyFunction.
struct Inspection {
    const RouteContext& request;
    const net::Spool* spool;
    std::string_view bytes;
    BodyCost cost;
    const BodyFunction& function;
    const bool is_mapped = spool != nullptr && !spool->in_memory();
    const std::uint64_t size = spool != nullptr ? spool->size() : bytes.size();
    const std::string coding = cost.decodes ? http::content_coding(request.head().fields) : std::string();

    /// Calls the function if that is known to take little time. Returns false otherwise, or if memory is short.
    bool run_if_short() const {
        const auto max_bytes = inline_nanoseconds_max / std::max<std::uint64_t>(cost.nanoseconds_per_byte, 1);
        if (size > max_bytes) return false;
        net::MappedBytes mapping;
        const auto body = view(mapping);
        if (!body || (!coding.empty() && !http::is_quick_to_decode(coding, *body, max_bytes))) return false;
        function(*body);
        return true;
    }

    /// Calls the function when the jobs of other workers leave enough memory. Returns false if memory is short.
    bool run_within_memory(async::Account& account) const {
        const auto limit = account.budget().limit(async::Resource::memory);
        bool has_run = false;
        const auto run = [&] {
            // Mapped pages are resident, but the kernel can reclaim them, so a body may be larger than the budget.
            async::Charge pages(&account, async::Resource::memory);
            if (is_mapped && !pages.try_resize(std::min(size, limit / 2))) return;
            net::MappedBytes mapping;
            const auto body = view(mapping);
            if (body) function(*body);
            has_run = body.has_value();
        };
        try {
            const auto needed = (is_mapped ? size : 0) + working_memory();
            if (needed <= small_job_bytes) {
                run();
            } else {
                request.process.large_jobs.run(needed, limit / 4, inspection_timeout, run);
            }
        } catch (const std::bad_alloc&) {
            return false;
        }
        return has_run;
    }

    Result<std::string_view> view(net::MappedBytes& mapping) const {
        return spool != nullptr ? spool->view(mapping) : Result<std::string_view>(bytes);
    }

    /// Returns an upper bound for the memory that the function allocates.
    std::uint64_t working_memory() const {
        // A decoder's window and a decoded form take up to 16 MiB each, and the form is copied when it grows.
        if (!coding.empty()) return 40U << 20;
        return cost.decodes ? 16 * std::min<std::uint64_t>(size, base::json_bytes_max) : 0;
    }
};

}  // namespace

Task<Result<void, Rejection>> inspect_body(const RouteContext& request, const net::Spool* spool, std::string_view bytes,
                                           BodyCost cost, BodyFunction function) {
    if (request.downstream != nullptr && !request.downstream->has_turn()) co_await request.downstream->wait_turn();
    const Inspection inspection{request, spool, bytes, cost, function};
    if (inspection.run_if_short()) co_return Result<void, Rejection>();

    auto account = request.new_account();
    bool has_memory = false;
    const auto inspect = [&] { has_memory = inspection.run_within_memory(account); };
    auto& queue = request.worker_config.work_queue();
    auto* client = request.downstream;
    auto job = client != nullptr ? client->run_queued(queue, inspect, inspection_timeout)
                                 : queue.run(inspect, inspection_timeout, account.client());
    const bool has_started = co_await std::move(job);
    // The connection of a shed request may close, so the request must not go on to claim its key.
    if (client != nullptr && client->was_shed()) co_return rejection(core::ProblemKind::overloaded);
    if (has_memory) co_return Result<void, Rejection>();
    request.warn("body inspection on route", has_started ? "not enough memory to read a large or compressed body"
                                                         : "no thread is available to read a large or compressed body");
    co_return request.refuse(has_started ? async::Resource::memory : async::Resource::requests);
}

}  // namespace oncegate::proxy
