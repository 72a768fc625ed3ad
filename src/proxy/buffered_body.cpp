#include "proxy/buffered_body.hpp"

#include <memory>

#include "core/key/source.hpp"

namespace oncegate::proxy {

namespace {

constexpr std::uint64_t inline_key_search_max = 1U << 20;

/// A copy of a request that another thread can read after the request has ended.
struct DetachedRequest {
    http::RequestHead head;
    net::MappedBytes mapping;
    std::string copy;
    std::string_view body;  ///< refers to `mapping` or `copy`
};

}  // namespace

Result<void, Rejection> BufferedBody::append(std::string_view data) {
    const auto size = spool_.size() + data.size();
    // A string that grows by doubling can take twice the size of its contents.
    if (!spool_.in_memory() || size > max_memory_body_bytes || !memory_.try_resize(2 * size)) {
        if (!file_.try_resize(size)) return request_.refuse(async::Resource::files);
        spool_.leave_memory();
    }
    if (const auto error = spool_.append(data)) {
        request_.process.log.warn_throttled("spool",
                                            "cannot write a request body to a temporary file: " + error.message());
        return rejection(core::ProblemKind::overloaded, "There is no space to buffer the request body. Retry later.");
    }
    if (!spool_.in_memory()) memory_.resize(0);
    return {};
}

Task<Result<void, Rejection>> BufferedBody::read() {
    base::Sha256 hash;
    while (!digest_) {
        auto part = co_await request_.client.read();
        if (!part) co_return std::move(part).error();
        if (auto appended = append(part->data); !appended) {
            request_.client.stream().close_after_response();
            co_return std::move(appended).error();
        }
        hash.update(part->data);
        if (part->last) digest_ = hash.finish();
    }
    co_return Result<void, Rejection>();
}

Result<std::string_view, Rejection> BufferedBody::bytes(net::MappedBytes& mapping) const {
    const auto whole = spool_.view(mapping);
    if (whole) return *whole;
    request_.process.log.warn_throttled("spool", "cannot map a request body into memory: " + whole.error().message());
    return rejection(core::ProblemKind::overloaded,
                     "There is not enough memory to inspect the request body. Retry later.");
}

bool BufferedBody::is_slow_to_fingerprint(const core::FingerprintRule& rule) const {
    return core::is_slow_to_digest(request_.head().fields, size()) && core::compares_content(rule);
}

template <class Value, class Inspect>
Task<Result<Value, Rejection>> BufferedBody::inspect_on(std::optional<async::BlockingThread>& thread,
                                                        Inspect inspect) const {
    const auto input = std::make_shared<DetachedRequest>();
    const auto whole = bytes(input->mapping);
    if (!whole) co_return whole.error();
    input->head = request_.head();
    input->copy = spool_.memory();
    input->body = spool_.in_memory() ? std::string_view(input->copy) : *whole;
    if (!thread) thread.emplace("oncegate-digest");
    auto task = thread->run([input, inspect] { return inspect(input->head, input->body); });
    Value value = co_await std::move(task);
    co_return Result<Value, Rejection>(std::move(value));
}

Task<Result<BufferedBody::KeyResult, Rejection>> BufferedBody::read_key(const core::KeyRule& rule,
                                                                        std::optional<async::BlockingThread>& thread) {
    if (const auto done = co_await read(); !done) co_return done.error();
    if (size() > inline_key_search_max) {
        auto task = inspect_on<KeyResult>(thread, [rule](const http::RequestHead& head, std::string_view body) {
            return core::read_key(rule, head, body);
        });
        co_return co_await std::move(task);
    }
    net::MappedBytes mapping;
    const auto whole = bytes(mapping);
    if (!whole) co_return whole.error();
    co_return Result<KeyResult, Rejection>(core::read_key(rule, request_.head(), *whole));
}

Task<Result<std::optional<std::string>, Rejection>> BufferedBody::read_form_methods(
    std::optional<async::BlockingThread>& thread) {
    if (const auto done = co_await read(); !done) co_return done.error();
    if (spool_.in_memory() && size() <= inline_key_search_max && !request_.head().fields.contains("Content-Encoding"))
        co_return Result<std::optional<std::string>, Rejection>(core::form_methods(request_.head(), spool_.memory()));
    auto task = inspect_on<std::optional<std::string>>(thread, &core::form_methods);
    co_return co_await std::move(task);
}

Task<Result<void, Rejection>> BufferedBody::digest_content(std::optional<async::BlockingThread>& thread) {
    auto task =
        inspect_on<base::Digest>(thread, [raw = *digest_](const http::RequestHead& head, std::string_view body) {
            return core::content_digest(head.fields, {raw, body});
        });
    const auto digest = co_await std::move(task);
    if (!digest) co_return digest.error();
    content_digest_ = *digest;
    co_return Result<void, Rejection>();
}

Result<core::Fingerprint, Rejection> BufferedBody::fingerprint(const core::FingerprintRule& rule) const {
    net::MappedBytes mapping;
    core::BodyView body{*digest_, {}, content_digest_};
    if (core::reads_body(rule, request_.head().fields)) {
        const auto whole = bytes(mapping);
        if (!whole) return whole.error();
        body.bytes = *whole;
    }
    return core::fingerprint(rule, request_.head(), body);
}

RequestBody BufferedBody::to_forward() const {
    RequestBody body{spool_.size(), {spool_.memory(), spool_.in_memory()}, &spool_};
    const auto& route = request_.route;
    if (!route.signature && !route.deduplicates(request_.head().method)) body.trailers = request_.upstream_trailers();
    if (!body.trailers.empty()) body.length = std::nullopt;
    return body;
}

}  // namespace oncegate::proxy
