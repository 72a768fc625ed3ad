#pragma once
// Routes each request on a proxy listener to its handler, and logs it when it ends.

#include "codec/stream.hpp"
#include "server/worker.hpp"

namespace oncegate::server {

class Dispatcher final : public codec::RequestHandler {
 public:
    /// `listener` is the index of the listener in the configuration.
    Dispatcher(Worker& worker, std::size_t listener) : worker_(worker), listener_(listener) {}

    codec::ServerLimits limits() const override;
    Task<void> handle(codec::ServerStream& stream) override;
    Task<void> reject(codec::ServerStream& stream, codec::StreamError error) override;

 private:
    Worker& worker_;
    std::size_t listener_;
};

}  // namespace oncegate::server
