#pragma once
// The client side of a request.

#include "codec/stream.hpp"

namespace oncegate::codec {

using HeadResult = Result<http::ResponseHead, StreamError>;

/// Sends one request to a server and reads its response.
class ClientStream : public Stream {
 public:
    /// Sets the request line and headers, which the next write() sends. If `length` is zero, `Content-Length: 0` is
    /// sent only if `head` already has a Content-Length field. `head` must stay valid until that write has started.
    virtual void start_request(const http::RequestHead& head, BodyLength length) = 0;
    /// Reads the next response head, which may be informational (1xx). `timeout` is measured from when the request was
    /// fully sent, not from this call. After a timeout, the caller may call again with a larger value.
    virtual Task<HeadResult> read_head(Timeout timeout) = 0;
    /// Reports whether the server may have processed the request. The result is final once no write is in progress.
    virtual http::SendState send_state() const = 0;
};

}  // namespace oncegate::codec
