// Tests the TLS client handshake against a plain OpenSSL server.

#include "net/tls/client_context.hpp"

#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/error.hpp>

#include "async/task.hpp"
#include "net/tls/server_context.hpp"
#include "support/catch.hpp"
#include "support/net/raw_socket.hpp"
#include "support/net/test_certificates.hpp"
#include "support/net/tls_peer.hpp"
#include "support/run.hpp"

namespace tls_client_context_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using net::TlsClient;
using net::TlsClientOptions;
using test::CertificateSpec;
using test::Handshake;
using test::in_background;
using test::run;
using test::TestAuthority;
using test::TlsPeer;

namespace {

CertificateSpec with_names(const std::vector<std::string>& names) {
    CertificateSpec spec;
    spec.common_name = "upstream.example";
    spec.names = names;
    return spec;
}

std::shared_ptr<const TlsClient> load(const TlsClientOptions& options) {
    auto loaded = TlsClient::load(options);
    if (!loaded) throw std::runtime_error(loaded.error().message);
    return *loaded;
}

TlsClientOptions options_with_ca(const TestAuthority& authority) {
    TlsClientOptions options;
    options.ca = authority.certificate();
    return options;
}

TlsPeer::Options server_with(const test::CertificateFiles& files) {
    TlsPeer::Options options;
    options.role = TlsPeer::Role::server;
    options.credentials = files;
    return options;
}

Handshake handshake(asio::io_context& io, const TlsClient& client, const TlsPeer::Options& server,
                    const std::string& name = "upstream.example") {
    return Handshake(io, server, [&](auto transport) { return client.connect(std::move(transport), name, 10s); });
}

std::string read_some(asio::io_context& io, net::Stream& stream) {
    std::string text(100, '\0');
    const auto result = run(io, stream.read_some(asio::buffer(text)));
    if (result.error) throw std::runtime_error(result.error.message());
    text.resize(result.bytes);
    return text;
}

std::string load_error(const TlsClientOptions& options) {
    auto loaded = TlsClient::load(options);
    return loaded ? "loaded" : loaded.error().message;
}

}  // namespace

TEST_CASE("the TLS client accepts an upstream with a trusted chain and a matching name") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TestAuthority authority;
    const auto client = load(options_with_ca(authority));
    auto server = server_with(authority.issue_with_intermediate(with_names({"DNS:upstream.example"})));
    server.min_version = server.max_version = version;
    server.alpn = {"http/1.1"};
    auto pair = handshake(io, *client, server);
    REQUIRE(pair.stream);
    CHECK(pair.peer_error.empty());
    CHECK(pair.peer.sni_name() == "upstream.example");
    CHECK(pair.peer.alpn_protocol() == "http/1.1");
    CHECK(pair.stream->encrypted());
    CHECK(pair.stream->bytes_written() == 0);
    pair.peer.write("hello");
    CHECK(read_some(io, *pair.stream) == "hello");
}

TEST_CASE("host name verification follows RFC 6125") {
    asio::io_context io;
    const TestAuthority authority;
    const auto client = load(options_with_ca(authority));
    struct Row {
        std::string certificate;
        std::string server_name;
        bool matches;
    };
    const std::vector<Row> rows{{"DNS:a.example", "a.example", true},
                                {"DNS:a.example", "A.Example", true},
                                {"DNS:a.example", "a.example.", true},
                                {"DNS:a.example", "b.example", false},
                                {"DNS:a.example", "x.a.example", false},
                                {"DNS:*.example.com", "a.example.com", true},
                                {"DNS:*.example.com", "a.b.example.com", false},
                                {"DNS:*.example.com", "example.com", false},
                                {"DNS:a*.example.com", "ab.example.com", false},
                                {"DNS:other.example", "upstream.example", false},  // The common name is ignored.
                                {"IP:127.0.0.1", "127.0.0.1", true},
                                {"IP:127.0.0.1", "127.0.0.2", false},
                                {"DNS:127.0.0.1", "127.0.0.1", false},
                                {"IP:2001:db8::1", "2001:db8:0::1", true}};
    for (const auto& row : rows) {
        CAPTURE(row.certificate, row.server_name);
        auto pair =
            handshake(io, *client, server_with(authority.issue(with_names({row.certificate}))), row.server_name);
        CHECK((pair.stream != nullptr) == row.matches);
        if (!row.matches) CHECK(pair.error.message().find("mismatch") != std::string::npos);
        // SNI must not contain an IP address (RFC 6066, section 3).
        if (row.server_name == "127.0.0.1") CHECK(pair.peer.sni_name().empty());
    }
}

TEST_CASE("no request data is sent to an upstream that fails verification") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TestAuthority authority;
    const TestAuthority untrusted_ca("Untrusted CA");
    const auto client = load(options_with_ca(authority));

    auto untrusted = server_with(untrusted_ca.issue(with_names({"DNS:upstream.example"})));
    untrusted.min_version = untrusted.max_version = version;
    auto pair = handshake(io, *client, untrusted);
    CHECK(pair.error.message() == "unable to get local issuer certificate");
    CHECK_THROWS_AS(pair.peer.read(1), test::PeerFailure);

    auto spec = with_names({"DNS:upstream.example"});
    spec.valid_from = -48h;
    spec.valid_to = -1h;
    CHECK(handshake(io, *client, server_with(authority.issue(spec))).error.message() == "certificate has expired");
    spec.valid_from = 1h;
    spec.valid_to = 48h;
    CHECK(handshake(io, *client, server_with(authority.issue(spec))).error.message() == "certificate is not yet valid");
}

TEST_CASE("any certificate is accepted if verification is disabled") {
    asio::io_context io;
    const TestAuthority untrusted_ca("Untrusted CA");
    TlsClientOptions options;
    options.verify = false;
    const auto client = load(options);
    for (const std::string& name : {std::string("upstream.example"), std::string(), std::string("127.0.0.1")}) {
        auto pair = handshake(io, *client, server_with(untrusted_ca.issue(with_names({"DNS:other.example"}))), name);
        REQUIRE(pair.stream);
        CHECK(pair.stream->peer_certificate() == nullptr);  // An unverified certificate is not exposed.
    }
}

TEST_CASE("an empty server name is an error instead of disabling the name check") {
    asio::io_context io;
    const TestAuthority authority;
    const auto client = load(options_with_ca(authority));
    for (const std::string& name : {std::string(), std::string(".")}) {
        test::Loopback loopback(io);
        test::RawSocket server(loopback.descriptor);
        const auto result = run(io, client->connect(std::move(loopback.stream), name, 10s));
        REQUIRE(result.has_error());
        CHECK(result.error() == asio::error::invalid_argument);
        CHECK(server.read_all().empty());
    }
}

TEST_CASE("a server name that is too long for SNI is an error") {
    asio::io_context io;
    const TestAuthority authority;
    const std::string name(256, 'a');  // A host name has at most 255 bytes (RFC 1035, section 2.3.4).
    const auto server = server_with(authority.issue(with_names({"DNS:" + name})));
    CHECK(handshake(io, *load(options_with_ca(authority)), server, name).error == asio::error::invalid_argument);
}

TEST_CASE("the system trust store rejects a certificate from a private CA") {
    asio::io_context io;
    const TestAuthority authority;
    const auto client = load({});
    auto pair = handshake(io, *client, server_with(authority.issue(with_names({"DNS:upstream.example"}))));
    CHECK(pair.error.message() == "unable to get local issuer certificate");
}

TEST_CASE("the client certificate is sent if the upstream requests it") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TestAuthority authority;
    auto options = options_with_ca(authority);
    CertificateSpec gateway;
    gateway.common_name = "gateway";
    const auto files = authority.issue_with_intermediate(gateway);
    options.certificate = files.certificate;
    options.private_key = files.private_key;
    auto server = server_with(authority.issue(with_names({"DNS:upstream.example"})));
    server.ca = authority.certificate();
    server.min_version = server.max_version = version;
    auto pair = handshake(io, *load(options), server);
    REQUIRE(pair.stream);
    CHECK(pair.peer_error.empty());
    CHECK(pair.peer.peer_common_name() == "gateway");
}

TEST_CASE("a handshake with an unresponsive upstream times out") {
    asio::io_context io;
    const TestAuthority authority;
    const auto client = load(options_with_ca(authority));
    test::Loopback loopback(io);
    test::RawSocket server(loopback.descriptor);
    const auto result = run(io, client->connect(std::move(loopback.stream), "upstream.example", 20ms));
    REQUIRE(result.has_error());
    CHECK(result.error() == asio::error::timed_out);
}

TEST_CASE("the handshake fails if the upstream closes or responds in plain text") {
    asio::io_context io;
    const TestAuthority authority;
    const auto client = load(options_with_ca(authority));
    test::Loopback closed(io);
    test::RawSocket closed_peer(closed.descriptor);
    closed_peer.half_close();
    CHECK(run(io, client->connect(std::move(closed.stream), "upstream.example", 10s)).has_error());

    test::Loopback plain(io);
    test::RawSocket plain_peer(plain.descriptor);
    plain_peer.send("HTTP/1.1 400 Bad Request\r\n\r\n");
    const auto result = run(io, client->connect(std::move(plain.stream), "upstream.example", 10s));
    REQUIRE(result.has_error());
    CHECK(result.error().message() == "wrong version number");
}

namespace {

/// A server that uses one SSL_CTX for all connections, which session resumption requires.
class ResumingServer {
 public:
    ResumingServer(const test::CertificateFiles& files, int version) : context_(SSL_CTX_new(TLS_server_method())) {
        SSL_CTX_use_certificate_chain_file(context_, files.certificate.c_str());
        SSL_CTX_use_PrivateKey_file(context_, files.private_key.c_str(), SSL_FILETYPE_PEM);
        SSL_CTX_set_max_proto_version(context_, version);
        SSL_CTX_set_session_id_context(context_, reinterpret_cast<const unsigned char*>("test"), 4);
    }
    ~ResumingServer() { SSL_CTX_free(context_); }
    ResumingServer(const ResumingServer&) = delete;
    ResumingServer& operator=(const ResumingServer&) = delete;

    /// Serves one connection and returns true if it resumed a session.
    bool serve(asio::io_context& io, const TlsClient& client, const std::string& name) {
        test::Loopback loopback(io);
        SSL* ssl = SSL_new(context_);
        SSL_set_fd(ssl, loopback.descriptor);
        auto result = in_background([&] {
            const bool connected = SSL_accept(ssl) == 1 && SSL_write(ssl, "x", 1) == 1;
            return connected && SSL_session_reused(ssl) == 1;
        });
        auto stream = run(io, client.connect(std::move(loopback.stream), name, 10s));
        const bool resumed = result.get();
        if (!stream || read_some(io, **stream) != "x") throw std::runtime_error("the TLS connection failed");
        (*stream)->close();
        SSL_set_shutdown(ssl, SSL_SENT_SHUTDOWN | SSL_RECEIVED_SHUTDOWN);
        SSL_free(ssl);
        ::close(loopback.descriptor);
        return resumed;
    }

 private:
    SSL_CTX* context_;
};

}  // namespace

TEST_CASE("a session is resumed only for the same server name") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TestAuthority authority;
    const auto client = load(options_with_ca(authority));
    ResumingServer server(authority.issue(with_names({"DNS:a.example", "DNS:b.example"})), version);
    CHECK_FALSE(server.serve(io, *client, "a.example"));
    CHECK(server.serve(io, *client, "a.example"));
    CHECK(server.serve(io, *client, "a.example"));
    CHECK_FALSE(server.serve(io, *client, "b.example"));
    CHECK(server.serve(io, *client, "b.example"));
    CHECK_FALSE(server.serve(io, *load(options_with_ca(authority)), "a.example"));
}

namespace {

/// Connects `client` to `server` on one event loop. Returns true if the client receives the byte that the server sends.
bool connect_and_read(asio::io_context& io, const net::TlsServer& server, const TlsClient& client,
                      const std::string& name) {
    using asio::ip::tcp;
    net::TcpAcceptor acceptor(io, tcp::endpoint(asio::ip::address_v4::loopback(), 0));
    asio::basic_stream_socket<asio::ip::tcp, Executor> socket(io);
    socket.connect(acceptor.local_endpoint());
    bool written = false;
    const auto serve = [&]() -> Task<void> {
        auto accepted = co_await server.accept(net::make_socket_stream(acceptor.accept()), 10s);
        if (!accepted) co_return;
        const std::array<asio::const_buffer, 1> buffers{asio::buffer("x", 1)};
        const auto sent = co_await (*accepted)->write(buffers);
        (*accepted)->close();
        written = !sent.error;
    };
    asio::co_spawn(io, serve, asio::detached);
    auto stream = run(io, client.connect(net::make_socket_stream(std::move(socket)), name, 10s));
    if (!stream) return false;
    const bool read = read_some(io, **stream) == "x";
    test::run_until(io, [&] { return written; });
    return read;
}

}  // namespace

TEST_CASE("TlsServer and TlsClient can be shared between threads") {
    const TestAuthority authority;
    const auto files = authority.issue(with_names({"DNS:a.example", "DNS:b.example"}));
    net::TlsServerOptions options;
    options.certificates.push_back({files.certificate, files.private_key});
    const auto server = *net::TlsServer::load(options);
    const auto client = load(options_with_ca(authority));
    std::vector<std::future<int>> threads;
    for (int thread = 0; thread < 4; ++thread) {
        threads.push_back(in_background([&server, &client] {
            asio::io_context io;
            int successes = 0;
            for (int i = 0; i < 20; ++i)
                successes += connect_and_read(io, *server, *client, i % 2 == 0 ? "a.example" : "b.example");
            return successes;
        }));
    }
    for (auto& thread : threads) CHECK(thread.get() == 20);
}

TEST_CASE("TlsClient load errors name the file and the problem") {
    const TestAuthority authority;
    const auto good = authority.issue(with_names({}));
    const auto other = authority.issue(with_names({}));
    TlsClientOptions options;
    options.ca = "/nowhere/ca.crt";
    CHECK(load_error(options) == "/nowhere/ca.crt: cannot open the file: No such file or directory");
    options.ca = authority.certificate();
    CHECK(load_error(options) == "loaded");
    options.certificate = good.certificate;
    options.private_key = other.private_key;
    CHECK(load_error(options) ==
          other.private_key + ": the private key does not match the certificate in " + good.certificate);
}

}  // namespace tls_client_context_test
