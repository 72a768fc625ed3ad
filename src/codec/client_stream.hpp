#pragma once
// The client side of a request.

#include "codec/stream.hpp"

namespace oncegate::codec {

using HeadResult = Result<http::ResponseHead, StreamError>;

class ClientStream : public Stream {
 public:
    /// Sets the request head; the next write() sends it. A length of zero is declared only if `head` has a
    /// Content-Length field. `head` must stay valid until that write has started.
    virtual void start_request(const http::RequestHead& head, BodyLength length) = 0;
    /// Reads the next response head, which may be informational. `timeout` counts from the end of the request, also in
    /// repeated calls. After a timeout the caller may call again with a longer one.
    virtual Task<HeadResult> read_head(Timeout timeout) = 0;
    /// Reports whether the server may have processed the request. It is final once no write is in progress.
    virtual http::SendState send_state() const = 0;
};

}  // namespace oncegate::codec
