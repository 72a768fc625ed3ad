#pragma once
// Buffers the body of a request that has an idempotency key or a signature, or that may contain a method override. The
// whole body is read before the key is claimed, so that an incomplete request is never forwarded.

#include "core/key/fingerprint.hpp"
#include "proxy/inspection.hpp"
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
    ~BufferedBody();

    /// Reads the body if it has not been read yet. Must succeed before the body is accessed.
    Task<Result<void, Rejection>> read();
    bool is_read() const { return is_read_; }

    std::uint64_t size() const { return spool_.size(); }
    /// Calls `function` with the body as described for inspect_body(). `function` must outlive the task.
    template <class Function>
    Task<Result<void, Rejection>> inspect(const Function& function) const {
        return inspect_body(request_, &spool_, {}, std::cref(function));
    }
    /// Calls `function` and returns true if inspect() would not wait, which saves a coroutine.
    template <class Function>
    bool try_inspect(const Function& function) const {
        if (!spool_.in_memory() || !is_small_body(request_.head().fields, size()) || !request_.client.has_turn())
            return false;
        function(spool_.memory());
        return true;
    }

    /// Computes the request's fingerprint. `bytes` is the argument of a function that inspect() calls.
    core::Fingerprint fingerprint(const core::FingerprintRule& rule, std::string_view bytes) const;

    /// Returns the whole body in order to copy it. A spooled body is mapped for as long as `mapping` exists.
    Result<std::string_view, Rejection> bytes(net::MappedBytes& mapping) const;
    /// Returns the body to send to the upstream. HTTP trailers are dropped, because the fingerprint that compares a
    /// retry with the original request does not cover them. Unprotected requests keep them.
    /// A route with a `signature` block always drops them, because they are not signed.
    RequestBody to_forward() const;

 private:
    bool append_in_memory(std::string_view data);
    Task<Result<void, Rejection>> append_to_file(std::string_view data);

    RequestContext& request_;
    net::Spool spool_;
    async::Charge memory_;
    async::Charge file_;
    bool is_read_ = false;
    std::optional<base::Digest> digest_;  ///< Absent if the body is short and in memory.
};

}  // namespace oncegate::proxy
