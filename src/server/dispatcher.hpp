#pragma once
// Routes each request on a proxy listener to its handler, and logs it when it ends.

#include "codec/server_stream.hpp"
#include "server/worker.hpp"

namespace oncegate::server {

class Dispatcher final : public codec::RequestHandler {
 public:
    explicit Dispatcher(Worker& worker) : worker_(worker) {}

    codec::ServerLimits limits() const override;
    Task<void> handle(codec::ServerStream& stream) override;
    Task<void> reject(codec::ServerStream& stream, codec::StreamError error) override;

 private:
    Worker& worker_;
};

}  // namespace oncegate::server
