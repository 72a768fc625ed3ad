#include "proxy/tunnel.hpp"

#include "async/child_task.hpp"
#include "net/tls/error.hpp"

namespace oncegate::proxy {

namespace {

struct Tunnel {
    Downstream& client;
    net::BufferedStream& upstream;
    std::chrono::milliseconds idle;
    net::BufferedStream& downstream = client.stream().upgraded();
    error_code error = {};

    void set_deadlines(std::chrono::milliseconds timeout) {
        downstream.stream().deadline(timeout);
        upstream.stream().deadline(timeout);
    }

    void stop(const error_code& cause) {
        if (error) return;
        error = cause;
        set_deadlines(std::chrono::milliseconds(0));
        if (cause == asio::error::timed_out) return;
        client.stream().reset();
        upstream.stream().reset();
    }

    Task<void> copy(net::BufferedStream& from, net::BufferedStream& to) {
        constexpr std::size_t max_read_bytes = 64U << 10;
        while (!error) {
            set_deadlines(idle);
            const std::array<asio::const_buffer, 1> data{asio::buffer(from.buffered())};
            net::IoResult step;
            if (from.buffered().empty()) {
                step = co_await from.fill(max_read_bytes);
                // Many TLS peers close without sending close_notify.
                if (step.error == asio::error::eof || step.error == net::tls_truncated())
                    co_return to.stream().shutdown_send();
            } else {
                step = co_await to.stream().write(data);
                from.consume(data[0].size());
                if (&from == &downstream) client.count_received(step.bytes);
            }
            if (step.error) stop(step.error);
        }
    }

    Task<void> upload_and_join(async::ChildTask& download) {
        co_await copy(downstream, upstream);
        co_await download.join();
    }
};

}  // namespace

Task<void> tunnel(Downstream& client, net::BufferedStream& upstream, std::chrono::milliseconds idle) {
    Tunnel state{client, upstream, idle};
    async::ChildTask download(upstream.stream().executor(), state.copy(upstream, state.downstream));
    const auto abort = [&] {
        state.stop(asio::error::operation_aborted);
        return download.join();
    };
    co_await async::on_exception(state.upload_and_join(download), abort);
}

}  // namespace oncegate::proxy
