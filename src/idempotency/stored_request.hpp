#pragma once
// A request as it is kept beside its record (`completer`, `delivery: async`), and what of it goes to the upstream when
// it is sent without its client.

#include <cstdint>
#include <memory>
#include <optional>

#include "http/framing.hpp"
#include "http/message.hpp"
#include "idempotency/identity.hpp"
#include "proxy/buffered_body.hpp"
#include "store/operation.hpp"

namespace oncegate::idempotency {

/// Content of more bytes is not kept: it would pass through the database with others in one commit.
inline constexpr std::uint64_t kept_content_max = 8ULL << 20;

/// `head` goes to the upstream but for what names the attempt. `content` is read, and no larger than may be. Throws
/// UnreadableContent.
std::shared_ptr<const store::StoredRequest> keep_request(const proxy::RequestContext& request, http::RequestHead head,
                                                         const RequestIdentity& ticket,
                                                         const proxy::BufferedBody& content);

/// How a kept request begins.
struct StoredRequestHead {
    http::RequestHead head;
    http::Framing framing;
};

/// Nothing when the bytes are not what keep_request() wrote.
std::optional<StoredRequestHead> read_kept_head(const store::StoredRequest& kept);

}  // namespace oncegate::idempotency
