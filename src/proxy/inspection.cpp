#include "proxy/inspection.hpp"

#include "async/work_queue.hpp"
#include "base/json/document.hpp"
#include "http/content_coding.hpp"

namespace oncegate::proxy {

namespace {

/// The maximum wait for the worker's thread.
constexpr std::chrono::seconds inspection_timeout{10};

/// Calls `function` with the body. Returns false if memory is short.
bool call_with_body(const net::Spool* spool, std::string_view bytes, const BodyFunction& function) {
    try {
        net::MappedBytes mapping;
        const auto body = spool != nullptr ? spool->view(mapping) : Result<std::string_view>(bytes);
        if (body) function(*body);
        return body.has_value();
    } catch (const std::bad_alloc&) {
        return false;
    }
}

}  // namespace

Task<Result<void, Rejection>> inspect_body(const RouteContext& request, const net::Spool* spool, std::string_view bytes,
                                           BodyFunction function) {
    if (request.downstream != nullptr && !request.downstream->has_turn()) co_await request.downstream->wait_turn();
    const auto& fields = request.head().fields;
    const std::uint64_t size = spool != nullptr ? spool->size() : bytes.size();
    if (is_small_body(fields, size) && call_with_body(spool, bytes, function)) co_return Result<void, Rejection>();

    // A parsed JSON document takes up to 16 times its size, and the pages of a mapped file are resident.
    const std::uint64_t content = fields.contains("Content-Encoding") ? http::max_readable_content : size;
    const auto needed = 16 * std::min<std::uint64_t>(content, base::max_json_bytes) +
                        (spool != nullptr && !spool->in_memory() ? size : 0);
    auto account = request.new_account();
    bool has_memory = false;
    const auto inspect = [&] {
        // The kernel can reclaim mapped pages, so a body may be larger than the budget.
        async::Charge memory(&account, async::Resource::memory);
        has_memory = memory.try_resize(std::min(needed, account.budget().limit(async::Resource::memory) / 2)) &&
                     call_with_body(spool, bytes, function);
    };
    auto& queue = request.worker_config.work_queue(size);
    auto* client = request.downstream;
    const bool has_started = co_await (client != nullptr ? client->run_queued(queue, inspect, inspection_timeout)
                                                         : queue.run(inspect, inspection_timeout, account.client()));
    // The connection of a shed request may close, so the request must not go on to claim its key.
    if (client != nullptr && client->was_shed()) co_return rejection(core::ProblemKind::overloaded);
    if (has_memory) co_return Result<void, Rejection>();
    request.warn("body inspection on route", has_started ? "not enough memory to read a large or compressed body"
                                                         : "no thread is available to read a large or compressed body");
    co_return request.refuse(has_started ? async::Resource::memory : async::Resource::requests);
}

}  // namespace oncegate::proxy
