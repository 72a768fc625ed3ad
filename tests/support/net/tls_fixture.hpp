#pragma once
// Sets up TLS connections between the code under test and a plain OpenSSL peer.

#include <algorithm>
#include <array>
#include <boost/asio/io_context.hpp>
#include <memory>
#include <string>

#include "async/task.hpp"
#include "net/tls/client_context.hpp"
#include "net/tls/server_context.hpp"
#include "support/net/test_certificates.hpp"
#include "support/net/tls_peer.hpp"

namespace oncegate::test {

/// A certificate, a server that presents it and a client that trusts it. Key generation is slow, so reuse the fixture.
struct TlsFixture {
    TestAuthority authority;
    CertificateFiles files = authority.issue({"a.example", {"DNS:a.example"}});
    std::shared_ptr<const net::TlsServer> server;
    std::shared_ptr<const net::TlsClient> client;

    TlsFixture() {
        net::TlsServerOptions options;
        options.certificates.push_back({files.certificate, files.private_key});
        server = *net::TlsServer::load(options);
        net::TlsClientOptions client_options;
        client_options.ca = authority.certificate();
        client = *net::TlsClient::load(client_options);
    }
};

/// Performs a handshake in which the code under test is the server.
inline Handshake accept_tls(boost::asio::io_context& io, const TlsFixture& fixture, int version = TLS1_3_VERSION) {
    TlsPeer::Options options;
    options.min_version = options.max_version = version;
    return Handshake(io, options,
                     [&](auto transport) { return fixture.server->accept(std::move(transport), test_timeout); });
}

/// Performs a handshake in which the code under test is the client.
inline Handshake connect_tls(boost::asio::io_context& io, const TlsFixture& fixture, int version = TLS1_3_VERSION) {
    TlsPeer::Options options;
    options.role = TlsPeer::Role::server;
    options.credentials = fixture.files;
    options.min_version = options.max_version = version;
    return Handshake(io, options, [&](auto transport) {
        return fixture.client->connect(std::move(transport), "a.example", test_timeout);
    });
}

inline Task<net::IoResult> write_text(net::Stream& stream, const std::string& text) {
    const std::array<boost::asio::const_buffer, 1> buffers{boost::asio::buffer(text)};
    co_return co_await stream.write(buffers);
}

inline Task<net::IoResult> read_into(net::Stream& stream, std::string& output, std::size_t max_bytes) {
    output.resize(max_bytes);
    const net::IoResult result = co_await stream.read_some(boost::asio::buffer(output));
    output.resize(result.bytes);
    co_return result;
}

/// Returns pseudorandom bytes, so that a comparison detects lost, duplicated or reordered data.
inline std::string pattern(std::size_t bytes, unsigned seed) {
    std::string text(bytes, '\0');
    unsigned state = seed;
    for (char& c : text) {
        state = state * 1664525U + 1013904223U;
        c = static_cast<char>(state >> 24U);
    }
    return text;
}

}  // namespace oncegate::test
