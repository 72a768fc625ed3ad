#pragma once
// The body of a keyed request. It is read completely before the claim, so that an incomplete request is never
// forwarded.

#include "async/reservation.hpp"
#include "core/key/fingerprint.hpp"
#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

/// Buffers a request body in memory. A body above `limits.memory_body` is written to a temporary file instead and
/// counts toward `limits.spool`.
class BufferedBody {
 public:
    explicit BufferedBody(RequestContext& request)
        : request_(request),
          spool_(request.server().limits.memory_body),
          spooled_bytes_(request.process.spooled_bytes) {}

    /// Reads and hashes the body if it has not been read yet. Must succeed before the body is accessed.
    Task<Result<void, Rejection>> read();
    bool is_read() const { return digest_.has_value(); }

    std::uint64_t size() const { return spool_.size(); }
    /// Returns the whole body. A spooled body is mapped into memory for as long as `mapping` exists.
    Result<std::string_view, Rejection> bytes(net::MappedBytes& mapping) const;
    Result<core::Fingerprint, Rejection> fingerprint(const core::FingerprintRule& rule) const;
    /// Returns the body to forward. Fingerprints do not cover trailers, so only shadow mode forwards them.
    RequestBody to_forward() const;

 private:
    RequestContext& request_;
    net::Spool spool_;
    async::Reservation spooled_bytes_;
    std::optional<base::Digest> digest_;
};

}  // namespace oncegate::proxy
