#pragma once
// A request of the proxy's own beside the client's, whose answer is read whole. Used to ask about an unknown outcome,
// to refresh a replay, for authorisation, and to hand spans to a collector.

#include <chrono>
#include <cstdint>
#include <string>

#include "async/task.hpp"
#include "base/result.hpp"
#include "http/message.hpp"
#include "proxy/request_context.hpp"
#include "upstream/pool.hpp"

namespace oncegate::proxy {

struct SideAnswer {
    http::ResponseHead head;  ///< final, as received
    std::string body;
};

/// Why there is no whole answer.
enum class SideFault : std::uint8_t {
    unreachable,  ///< no connection
    broken,       ///< it broke off or was malformed
    timed_out,
    too_large,  ///< the body is over the limit
};

/// For the operator's log.
std::string_view text_of(SideFault fault);

struct SideLimits {
    std::chrono::milliseconds write_idle{};
    std::chrono::milliseconds answer{};  ///< from the request's last byte to the answer's last byte
    std::size_t body_bytes = 0;
};

/// What is asked on behalf of `request`: GET `target` with the client's end-to-end fields, its credentials among them,
/// as the upstream would get them; without those that describe its content or set conditions.
http::RequestHead question_of(const RequestContext& request, std::string target);

/// Sends `head`, a GET or the POST of `content`, on a connection of `pool` and reads the answer. A kept connection that
/// the server has left is followed by another one, so that what is asked must bear being sent twice. Host is added
/// where it is missing. Interim responses are passed over. `waits` is told; `content` must outlive the call.
Task<Result<SideAnswer, SideFault>> side_request(upstream::Pool& pool, http::RequestHead head, SideLimits limits,
                                                 telemetry::Timings& waits, std::string_view content = {});

}  // namespace oncegate::proxy
