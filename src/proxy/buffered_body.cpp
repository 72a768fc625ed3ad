#include "proxy/buffered_body.hpp"

namespace oncegate::proxy {

namespace {

/// A longer body is hashed as it arrives. A shorter one is often compared as JSON, which needs no hash of its bytes.
constexpr std::size_t max_unhashed_body_bytes = 8U << 10;

}  // namespace

BufferedBody::~BufferedBody() {
    // Closing a large file frees its pages and can wait for the disk.
    if (!spool_.in_memory())
        request_.worker_config.file_queue().dispose(std::make_shared<net::Spool>(std::move(spool_)));
}

bool BufferedBody::append_in_memory(std::string_view data) {
    const auto size = spool_.size() + data.size();
    // A string that grows by doubling can take twice the size of its contents.
    return spool_.in_memory() && size <= max_memory_body_bytes && memory_.try_resize(2 * size) && !spool_.append(data);
}

Task<Result<void, Rejection>> BufferedBody::append_to_file(std::string_view data) {
    if (!file_.try_resize(std::max(spool_.size() + data.size(), request_.process.min_file_bytes.load())))
        co_return request_.refuse(async::Resource::files);
    spool_.leave_memory();
    error_code error;
    // Otherwise the kernel writes large amounts at once, and SQLite's commits on the same disk wait for them.
    const auto& budget = request_.process.budget;
    const bool is_paced = budget.total(async::Resource::files) > budget.limit(async::Resource::files) / 8;
    const auto append = [&] {
        error = spool_.append(data);
        if (!error && is_paced) error = spool_.write_back(spool_.size() - data.size());
    };
    const bool has_run =
        co_await request_.client.run_queued(request_.worker_config.file_queue(), append, file_queue_timeout);
    if (request_.client.was_shed()) co_return rejection(core::ProblemKind::overloaded);
    if (!has_run || error) {
        ++request_.process.budget.counts(async::Resource::files).refused;
        const auto cause = has_run ? error.message() : "the write did not start in time";
        request_.process.log.warn_throttled("spool", "cannot write a request body to a temporary file: " + cause);
        co_return rejection(core::ProblemKind::overloaded,
                            "There is no space to buffer the request body. Retry later.");
    }
    if (!spool_.in_memory()) memory_.resize(0);
    co_return Result<void, Rejection>();
}

Task<Result<void, Rejection>> BufferedBody::read() {
    std::optional<base::Sha256> hash;
    const auto start_hash = [&] {
        if (!hash) hash.emplace().update(spool_.memory());
    };
    while (!is_read_) {
        auto part = co_await request_.client.read();
        if (!part) co_return std::move(part).error();
        if (size() + part->data.size() > max_unhashed_body_bytes) start_hash();
        if (!append_in_memory(part->data)) {
            start_hash();
            auto appended = co_await append_to_file(part->data);
            if (!appended) {
                request_.client.stream().close_after_response();
                co_return std::move(appended).error();
            }
        }
        if (hash) hash->update(part->data);
        is_read_ = part->last;
    }
    if (hash) digest_ = hash->finish();
    co_return Result<void, Rejection>();
}

Result<std::string_view, Rejection> BufferedBody::bytes(net::MappedBytes& mapping) const {
    const auto whole = spool_.view(mapping);
    if (whole) return *whole;
    request_.process.log.warn_throttled("spool", "cannot map a request body into memory: " + whole.error().message());
    return rejection(core::ProblemKind::overloaded,
                     "There is not enough memory to inspect the request body. Retry later.");
}

core::Fingerprint BufferedBody::fingerprint(const core::FingerprintRule& rule, std::string_view bytes) const {
    return core::fingerprint(rule, request_.head(), {digest_, digest_ ? bytes : spool_.memory()});
}

RequestBody BufferedBody::to_forward() const {
    RequestBody body{spool_.size(), {spool_.memory(), spool_.in_memory()}, &spool_};
    const auto& route = request_.route;
    if (!route.signature && !route.deduplicates(request_.head().method)) body.trailers = request_.upstream_trailers();
    if (!body.trailers.empty()) body.length = std::nullopt;
    return body;
}

}  // namespace oncegate::proxy
