#pragma once
// Buffers the body of a request that has an idempotency key or a signature, or that may contain a method override. The
// whole body is read before the key is claimed, so that an incomplete request is never forwarded.

#include "async/blocking_thread.hpp"
#include "async/counters.hpp"
#include "core/key/fingerprint.hpp"
#include "core/key/key.hpp"
#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

/// Buffers a request body in memory, or in a temporary file if it is large or memory is short. Both count towards the
/// client's share of the budget.
class BufferedBody {
 public:
    explicit BufferedBody(RequestContext& request)
        : request_(request),
          spool_(max_memory_body_bytes),
          memory_(&request.client.account(), async::Resource::memory),
          file_(&request.client.account(), async::Resource::files) {}

    /// Reads and hashes the body if it has not been read yet. Must succeed before the body is accessed.
    Task<Result<void, Rejection>> read();
    bool is_read() const { return digest_.has_value(); }

    std::uint64_t size() const { return spool_.size(); }
    /// Returns the whole body. A spooled body is mapped into memory for as long as `mapping` exists.
    Result<std::string_view, Rejection> bytes(net::MappedBytes& mapping) const;
    using KeyResult = Result<std::string, core::KeyError>;
    /// Reads the body and returns the result of core::read_key(). A body above 1 MiB is searched on `thread`, which is
    /// started if necessary.
    Task<Result<KeyResult, Rejection>> read_key(const core::KeyRule& rule,
                                                std::optional<async::BlockingThread>& thread);
    /// Reads the body and returns the result of core::form_methods(). A large or compressed body is searched on
    /// `thread`.
    Task<Result<std::optional<std::string>, Rejection>> read_form_methods(std::optional<async::BlockingThread>& thread);
    /// Returns true if fingerprint() would stall the event loop unless digest_content() is called first.
    bool is_slow_to_fingerprint(const core::FingerprintRule& rule) const;
    /// Decodes and hashes the body on `thread`, which is started if necessary, and keeps the result for fingerprint().
    Task<Result<void, Rejection>> digest_content(std::optional<async::BlockingThread>& thread);
    Result<core::Fingerprint, Rejection> fingerprint(const core::FingerprintRule& rule) const;
    /// Returns the body to send to the upstream. HTTP trailers are dropped, because the fingerprint that compares a
    /// retry with the original request does not cover them. Shadow mode and requests without a policy keep them.
    /// A route with a `signature` block always drops them, because they are not signed.
    RequestBody to_forward() const;

 private:
    Result<void, Rejection> append(std::string_view data);

    /// Returns the result of `inspect(head, body)`, which runs on `thread`. It must own any other data that it uses,
    /// because it continues if the request is cancelled.
    template <class Value, class Inspect>
    Task<Result<Value, Rejection>> inspect_on(std::optional<async::BlockingThread>& thread, Inspect inspect) const;

    RequestContext& request_;
    net::Spool spool_;
    async::Charge memory_;
    async::Charge file_;
    std::optional<base::Digest> digest_;
    std::optional<base::Digest> content_digest_;
};

}  // namespace oncegate::proxy
