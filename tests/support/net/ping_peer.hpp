#pragma once
// A minimal protocol for connection pool tests: the client sends "ping" and the server replies with "pong".

#include <array>
#include <boost/asio/buffer.hpp>
#include <string>
#include <vector>

#include "async/task.hpp"
#include "support/net/raw_socket.hpp"
#include "upstream/pool.hpp"

namespace oncegate::test {

/// A ScriptedPeer script that replies to pings until the client disconnects.
inline void serve_pings(RawSocket& client) {
    try {
        while (true) {
            client.expect("ping");
            client.send("pong");
        }
    } catch (const PeerFailure&) {
    }
}

inline Task<std::string> ping(upstream::PooledConnection& connection) {
    const std::string text = "ping";
    const std::array<boost::asio::const_buffer, 1> buffers{boost::asio::buffer(text)};
    co_await connection.connection().stream().write(buffers);
    while (connection.connection().buffered().size() < 4) {
        const auto read = co_await connection.connection().fill(100);
        if (read.error) break;
    }
    std::string response(connection.connection().buffered());
    connection.connection().consume(response.size());
    co_return response;
}

/// Returns pool options with one loopback server for each port.
inline upstream::PoolOptions loopback_upstream(const std::vector<std::uint16_t>& ports) {
    upstream::PoolOptions options;
    for (const auto port : ports) {
        base::Endpoint server;
        server.host = "127.0.0.1";
        server.port = port;
        server.authority = "127.0.0.1:" + std::to_string(port);
        options.servers.push_back(server);
    }
    options.connect = std::chrono::seconds(5);
    return options;
}

}  // namespace oncegate::test
