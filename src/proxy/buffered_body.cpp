#include "proxy/buffered_body.hpp"

#include <memory>

#include "async/blocking_thread.hpp"

namespace oncegate::proxy {

namespace {

/// The input of a content digest. It owns its data, because the computation continues if the request is cancelled.
struct ContentDigestInput {
    http::Fields fields;
    net::MappedBytes mapping;
    std::string copy;
    core::BodyView body;  ///< refers to `mapping` or `copy`
};

}  // namespace

Task<Result<void, Rejection>> BufferedBody::read() {
    const auto& limits = request_.server().limits;
    base::Sha256 hash;
    while (!digest_) {
        auto part = co_await request_.client.read();
        if (!part) co_return std::move(part).error();
        const auto size = spool_.size() + part->data.size();
        const bool within_limit = size <= limits.memory_body || spooled_bytes_.grow_to(size, limits.spool);
        if (!within_limit || spool_.append(part->data)) {
            request_.process.log.warn_throttled("spool", within_limit
                                                             ? "cannot write a request body to a temporary file"
                                                             : "buffered request bodies exceed server.limits.spool");
            request_.client.stream().close_after_response();
            co_return rejection(core::ProblemKind::overloaded,
                                "There is no space to buffer the request body. Retry later.");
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

Task<Result<void, Rejection>> BufferedBody::digest_content(async::BlockingThread& thread) {
    const auto input = std::make_shared<ContentDigestInput>();
    const auto whole = bytes(input->mapping);
    if (!whole) co_return whole.error();
    input->fields = request_.head().fields;
    input->copy = spool_.memory();
    input->body = {*digest_, spool_.in_memory() ? std::string_view(input->copy) : *whole};
    auto task = thread.run([input] { return core::content_digest(input->fields, input->body); });
    content_digest_ = co_await std::move(task);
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
    if (!request_.route.signature && request_.route.policy->mode == core::Mode::shadow)
        body.trailers = request_.upstream_trailers();
    if (!body.trailers.empty()) body.length = std::nullopt;
    return body;
}

}  // namespace oncegate::proxy
