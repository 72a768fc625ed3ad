// Tests the TLS server handshake against a plain OpenSSL client.

#include "net/tls/server_context.hpp"

#include <boost/asio/error.hpp>

#include "async/task.hpp"
#include "base/clock.hpp"
#include "support/catch.hpp"
#include "support/net/raw_socket.hpp"
#include "support/net/test_certificates.hpp"
#include "support/net/tls_peer.hpp"
#include "support/run.hpp"

namespace tls_server_context_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using net::TlsServer;
using net::TlsServerOptions;
using test::CertificateFiles;
using test::CertificateSpec;
using test::Handshake;
using test::in_background;
using test::run;
using test::TestAuthority;
using test::TlsPeer;
using Auth = base::ClientAuth;

namespace {

CertificateSpec spec_for(const std::string& name) {
    CertificateSpec spec;
    spec.common_name = name;
    spec.names = {"DNS:" + name};
    return spec;
}

std::shared_ptr<const TlsServer> load(const TlsServerOptions& options) {
    auto loaded = TlsServer::load(options);
    if (!loaded) throw std::runtime_error(loaded.error().message);
    return *loaded;
}

TlsServerOptions options_with(const std::vector<CertificateFiles>& files) {
    TlsServerOptions options;
    for (const auto& pair : files) options.certificates.push_back({pair.certificate, pair.private_key});
    return options;
}

Handshake handshake(asio::io_context& io, const TlsServer& server, const TlsPeer::Options& options,
                    base::Protocols protocols = {}) {
    return Handshake(io, options, [&](auto transport) { return server.accept(std::move(transport), 10s, protocols); });
}

std::string read_some(asio::io_context& io, net::Stream& stream) {
    std::string text(100, '\0');
    const auto result = run(io, stream.read_some(asio::buffer(text)));
    if (result.error) throw std::runtime_error(result.error.message());
    text.resize(result.bytes);
    return text;
}

void write(asio::io_context& io, net::Stream& stream, const std::string& text) {
    const std::array<asio::const_buffer, 1> buffers{asio::buffer(text)};
    const auto result = run(io, stream.write(buffers));
    if (result.error) throw std::runtime_error(result.error.message());
}

/// Connects twice, and returns the second connection, whose client has offered the session of the first.
std::unique_ptr<Handshake> resume(asio::io_context& io, const TlsServer& server, TlsPeer::Options client) {
    auto first = handshake(io, server, client);
    REQUIRE(first.stream);
    write(io, *first.stream, "x");  // The client receives the session tickets when it reads this byte.
    first.peer.read(1);
    client.session = first.peer.session();
    std::unique_ptr<Handshake> second(new Handshake(handshake(io, server, client)));
    SSL_SESSION_free(client.session);
    REQUIRE(second->stream);
    return second;
}

std::chrono::sys_seconds current_second() { return std::chrono::floor<std::chrono::seconds>(base::SystemClock::now()); }

std::string load_error(const TlsServerOptions& options) {
    auto loaded = TlsServer::load(options);
    return loaded ? "loaded" : loaded.error().message;
}

}  // namespace

TEST_CASE("the TLS server supports TLS 1.2 and 1.3 with ECDSA, RSA and Ed25519 keys") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    const auto key = GENERATE(CertificateSpec::Key::ecdsa, CertificateSpec::Key::rsa, CertificateSpec::Key::ed25519);
    asio::io_context io;
    const TestAuthority authority;
    auto spec = spec_for("api.example");
    spec.key = key;
    const auto server = load(options_with({authority.issue_with_intermediate(spec)}));
    TlsPeer::Options options;
    options.ca = authority.certificate();
    options.min_version = options.max_version = version;
    auto pair = handshake(io, *server, options);
    REQUIRE(pair.peer_error.empty());
    REQUIRE(pair.stream);
    CHECK(pair.peer.version() == version);
    CHECK(pair.stream->encrypted());
    CHECK(pair.stream->peer_certificate() == nullptr);
    CHECK(pair.stream->peer_address() == "127.0.0.1");
    pair.peer.write("hello");
    CHECK(read_some(io, *pair.stream) == "hello");
    write(io, *pair.stream, "world");
    CHECK(pair.peer.read(5) == "world");
}

TEST_CASE("TLS 1.1 is rejected") {
    asio::io_context io;
    const TestAuthority authority;
    const auto server = load(options_with({authority.issue(spec_for("a.example"))}));
    TlsPeer::Options options;
    options.min_version = options.max_version = TLS1_1_VERSION;
    const auto pair = handshake(io, *server, options);
    CHECK(pair.peer_error.find("protocol version") != std::string::npos);
    CHECK(pair.error.message() == "unsupported protocol");
}

TEST_CASE("a plain HTTP request fails the TLS handshake") {
    asio::io_context io;
    const TestAuthority authority;
    const auto server = load(options_with({authority.issue(spec_for("a.example"))}));
    test::Loopback loopback(io);
    test::RawSocket client(loopback.descriptor);
    client.send("GET / HTTP/1.1\r\nHost: a.example\r\n\r\n");
    const auto result = run(io, server->accept(std::move(loopback.stream), 10s));
    REQUIRE(result.has_error());
    CHECK(result.error().message() == "http request");
}

TEST_CASE("the server certificate is selected by SNI") {
    asio::io_context io;
    const TestAuthority authority;
    CertificateSpec wildcard;
    wildcard.common_name = "wildcard";
    wildcard.names = {"DNS:*.shop.example", "DNS:Shop.Example"};
    CertificateSpec by_common_name;
    by_common_name.common_name = "old.example";
    const auto server =
        load(options_with({authority.issue(spec_for("default.example")), authority.issue(wildcard),
                           authority.issue(spec_for("api.shop.example")), authority.issue(by_common_name)}));
    const std::vector<std::pair<std::string, std::string>> expected{
        {"default.example", "default.example"}, {"api.shop.example", "api.shop.example"},
        {"www.shop.example", "wildcard"},       {"WWW.SHOP.example", "wildcard"},
        {"shop.example", "wildcard"},           {"a.b.shop.example", "default.example"},
        {"old.example", "old.example"},         {"unknown.example", "default.example"},
        {"wildcard", "default.example"},        {"", "default.example"},
        {".shop.example", "default.example"}};
    for (const auto& [requested_name, expected_name] : expected) {
        CAPTURE(requested_name);
        TlsPeer::Options options;
        options.server_name = requested_name;
        options.ca = authority.certificate();
        auto pair = handshake(io, *server, options);
        REQUIRE(pair.stream);
        CHECK(pair.peer.peer_common_name() == expected_name);
    }
}

TEST_CASE("one name can have both an RSA and an ECDSA certificate") {
    asio::io_context io;
    const TestAuthority authority;
    auto rsa = spec_for("a.example");
    rsa.key = CertificateSpec::Key::rsa;
    rsa.common_name = "rsa";
    auto ecdsa = spec_for("a.example");
    ecdsa.common_name = "ecdsa";
    const auto server = load(options_with({authority.issue(rsa), authority.issue(ecdsa)}));
    TlsPeer::Options options;
    options.server_name = "a.example";
    options.min_version = options.max_version = TLS1_2_VERSION;
    options.tls12_ciphers = "ECDHE+aRSA";
    CHECK(handshake(io, *server, options).peer.peer_common_name() == "rsa");
    options.tls12_ciphers = "ECDHE+aECDSA";
    CHECK(handshake(io, *server, options).peer.peer_common_name() == "ecdsa");
}

TEST_CASE("TLS 1.2 ciphers without forward secrecy or authenticated encryption are rejected") {
    asio::io_context io;
    const TestAuthority authority;
    auto spec = spec_for("a.example");
    spec.key = CertificateSpec::Key::rsa;
    const auto server = load(options_with({authority.issue(spec)}));
    TlsPeer::Options options;
    options.min_version = options.max_version = TLS1_2_VERSION;
    for (const char* weak : {"AES128-GCM-SHA256", "ECDHE-RSA-AES128-SHA"}) {
        options.tls12_ciphers = weak;
        CHECK(handshake(io, *server, options).error.message() == "no shared cipher");
    }
}

TEST_CASE("ALPN prefers h2, and rejects a client that offers no protocol of the listener") {
    asio::io_context io;
    const TestAuthority authority;
    const auto server =
        load(options_with({authority.issue(spec_for("a.example")), authority.issue(spec_for("b.example"))}));
    TlsPeer::Options options;
    options.server_name = GENERATE("a.example", "b.example");

    const base::Protocols http1_only{.http2 = false};
    options.alpn = {"http/1.1", "h2"};
    CHECK(handshake(io, *server, options).peer.alpn_protocol() == "h2");
    options.alpn = {"h2", "http/1.1"};
    CHECK(handshake(io, *server, options, http1_only).peer.alpn_protocol() == "http/1.1");

    options.alpn = {"http/1.1"};
    CHECK_FALSE(handshake(io, *server, options, {.http1 = false}).stream);

    options.alpn = {};
    const auto no_alpn = handshake(io, *server, options);
    CHECK(no_alpn.stream);
    CHECK(no_alpn.peer.alpn_protocol().empty());

    options.alpn = {"h2"};
    const auto rejected = handshake(io, *server, options, http1_only);
    CHECK(rejected.peer_error == "tlsv1 alert no application protocol");
    CHECK_FALSE(rejected.stream);
}

TEST_CASE("a verified client certificate provides the subject, names and fingerprint") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    const auto auth = GENERATE(Auth::optional, Auth::required);
    asio::io_context io;
    const TestAuthority authority;
    const TestAuthority client_ca("Clients");
    auto options = options_with({authority.issue(spec_for("a.example"))});
    options.client_ca = client_ca.certificate();
    options.client_auth = auth;
    const auto server = load(options);
    CertificateSpec alice;
    alice.common_name = "Alice, the first";
    alice.names = {"DNS:alice.example", "URI:spiffe://example/alice", "email:alice@example.com", "IP:192.0.2.7"};
    TlsPeer::Options client;
    client.credentials = client_ca.issue(alice);
    client.min_version = client.max_version = version;
    auto pair = handshake(io, *server, client);
    REQUIRE(pair.stream);
    const auto* identity = pair.stream->peer_certificate();
    REQUIRE(identity != nullptr);
    CHECK(identity->subject == "CN=Alice\\, the first,O=Example");
    CHECK(identity->names == std::vector<std::string>{"dns:alice.example", "uri:spiffe://example/alice",
                                                      "email:alice@example.com", "ip:192.0.2.7"});
    CHECK(identity->fingerprint == test::certificate_fingerprint(client.credentials.certificate));
}

TEST_CASE("a client without a certificate is accepted unless a certificate is required") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TestAuthority authority;
    auto options = options_with({authority.issue(spec_for("a.example"))});
    options.client_ca = authority.certificate();
    TlsPeer::Options client;
    client.min_version = client.max_version = version;

    options.client_auth = Auth::optional;
    auto accepted = handshake(io, *load(options), client);
    REQUIRE(accepted.stream);
    CHECK(accepted.stream->peer_certificate() == nullptr);

    options.client_auth = Auth::required;
    auto rejected = handshake(io, *load(options), client);
    CHECK(rejected.error.message() == "peer did not return a certificate");
    // In TLS 1.3, the client receives the alert on its first read.
    const std::string reason =
        rejected.peer_error.empty() ? (rejected.peer.wait_end(), rejected.peer.error()) : rejected.peer_error;
    const std::string expected = version == TLS1_3_VERSION ? "tlsv13 alert certificate required" : "handshake failure";
    CHECK(reason.find(expected) != std::string::npos);
}

TEST_CASE("an invalid client certificate is rejected even if authentication is optional") {
    const auto auth = GENERATE(Auth::optional, Auth::required);
    asio::io_context io;
    const TestAuthority authority;
    const TestAuthority untrusted_ca("Untrusted CA");
    auto options = options_with({authority.issue(spec_for("a.example"))});
    options.client_ca = authority.certificate();
    options.client_auth = auth;
    const auto server = load(options);
    TlsPeer::Options client;

    client.credentials = untrusted_ca.issue(spec_for("mallory"));
    CHECK(handshake(io, *server, client).error.message() == "unable to get local issuer certificate");

    auto expired = spec_for("alice");
    expired.valid_from = -48h;
    expired.valid_to = -1h;
    client.credentials = authority.issue(expired);
    CHECK(handshake(io, *server, client).error.message() == "certificate has expired");
}

TEST_CASE("no client certificate is requested if client authentication is disabled") {
    asio::io_context io;
    const TestAuthority authority;
    auto options = options_with({authority.issue(spec_for("a.example"))});
    options.client_ca = authority.certificate();
    TlsPeer::Options client;
    client.credentials = authority.issue(spec_for("alice"));
    auto pair = handshake(io, *load(options), client);
    REQUIRE(pair.stream);
    CHECK(pair.stream->peer_certificate() == nullptr);
}

TEST_CASE("a resumed session keeps the client's identity") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    const auto auth = GENERATE(Auth::none, Auth::optional, Auth::required);
    asio::io_context io;
    const TestAuthority authority;
    auto options = options_with({authority.issue(spec_for("a.example")), authority.issue(spec_for("b.example"))});
    options.client_ca = authority.certificate();
    options.client_auth = auth;
    const auto server = load(options);
    TlsPeer::Options client;
    client.credentials = authority.issue(spec_for("alice"));
    client.server_name = GENERATE("a.example", "b.example");
    client.min_version = client.max_version = version;
    auto first = handshake(io, *server, client);
    REQUIRE(first.stream);
    write(io, *first.stream, "x");  // The client receives the session tickets when it reads this byte.
    first.peer.read(1);
    client.session = first.peer.session();

    auto second = handshake(io, *server, client);
    SSL_SESSION_free(client.session);
    REQUIRE(second.stream);
    CHECK(second.peer.resumed());
    const auto* identity = second.stream->peer_certificate();
    REQUIRE((identity != nullptr) == (auth != Auth::none));
    if (identity != nullptr) {
        CHECK(identity->subject == "CN=alice,O=Example");
        CHECK(identity->names == std::vector<std::string>{"dns:alice"});
        CHECK(identity->fingerprint == test::certificate_fingerprint(client.credentials.certificate));
    }
}

TEST_CASE("a client without a certificate can resume its session if authentication is optional") {
    asio::io_context io;
    const TestAuthority authority;
    auto options = options_with({authority.issue(spec_for("a.example"))});
    options.client_ca = authority.certificate();
    options.client_auth = Auth::optional;
    const auto server = load(options);
    const auto resumed = resume(io, *server, {});
    CHECK(resumed->peer.resumed());
    CHECK(resumed->stream->peer_certificate() == nullptr);
}

TEST_CASE("a ticket omits a certificate that does not fit, and keeps the rest of the chain") {
    asio::io_context io;
    const TestAuthority authority;
    auto options = options_with({authority.issue(spec_for("a.example"))});
    options.client_ca = authority.certificate();
    options.client_auth = Auth::required;
    const auto server = load(options);
    auto large = spec_for("unrelated");
    large.names = {"URI:https://a.example/" + std::string(9'000, 'x')};
    TlsPeer::Options client;
    client.credentials = authority.issue_with_intermediate(spec_for("alice"));
    client.credentials.certificate = authority.write_file(test::read_pem_file(client.credentials.certificate) +
                                                          test::read_pem_file(authority.issue(large).certificate));
    const auto resumed = resume(io, *server, client);
    CHECK(resumed->peer.resumed());
    CHECK(server->accepts_until(*resumed->stream, current_second()).has_value());
}

TEST_CASE("a verified client is no longer accepted after client authentication is disabled") {
    asio::io_context io;
    const TestAuthority authority;
    auto options = options_with({authority.issue(spec_for("a.example"))});
    const auto without_auth = load(options);
    options.client_ca = authority.certificate();
    options.client_auth = Auth::optional;
    const auto server = load(options);
    TlsPeer::Options client;
    client.credentials = authority.issue(spec_for("alice"));
    const auto pair = handshake(io, *server, client);
    REQUIRE(pair.stream);
    CHECK(server->accepts_until(*pair.stream, current_second()).has_value());
    CHECK_FALSE(without_auth->accepts_until(*pair.stream, current_second()).has_value());
}

TEST_CASE("the identity of a client omits names that are ambiguous or of an unsupported type") {
    asio::io_context io;
    const TestAuthority authority;
    auto options = options_with({authority.issue(spec_for("a.example"))});
    options.client_ca = authority.certificate();
    options.client_auth = Auth::required;
    auto alice = spec_for("alice");
    using Names = std::vector<std::string>;
    const auto [sent, expected] = GENERATE(table<Names, Names>({
        {Names{"URI:spiffe://example/a b", "RID:1.2.3.4", "IP:2001:db8::7"}, Names{"ip:2001:db8::7"}},
        {Names{"DER:30:05:87:03:c0:00:02"}, Names{}},  // This IP address has three bytes.
    }));
    alice.names = sent;
    TlsPeer::Options client;
    client.credentials = authority.issue(alice);
    const auto pair = handshake(io, *load(options), client);
    REQUIRE(pair.stream);
    REQUIRE(pair.stream->peer_certificate() != nullptr);
    CHECK(pair.stream->peer_certificate()->names == expected);
}

TEST_CASE("a session cannot be resumed on a different listener") {
    asio::io_context io;
    const TestAuthority authority;
    const auto options = options_with({authority.issue(spec_for("a.example"))});
    TlsPeer::Options client;
    auto first = handshake(io, *load(options), client);
    write(io, *first.stream, "x");
    first.peer.read(1);
    client.session = first.peer.session();
    auto second = handshake(io, *load(options), client);
    SSL_SESSION_free(client.session);
    REQUIRE(second.stream);
    CHECK_FALSE(second.peer.resumed());
}

TEST_CASE("session tickets do not allow early data") {
    asio::io_context io;
    const TestAuthority authority;
    auto pair = handshake(io, *load(options_with({authority.issue(spec_for("a.example"))})), {});
    write(io, *pair.stream, "x");
    pair.peer.read(1);
    SSL_SESSION* session = pair.peer.session();
    CHECK(SSL_SESSION_is_resumable(session) == 1);
    CHECK(SSL_SESSION_get_max_early_data(session) == 0);
    SSL_SESSION_free(session);
}

TEST_CASE("slow input does not extend the handshake timeout") {
    asio::io_context io;
    const TestAuthority authority;
    const auto server = load(options_with({authority.issue(spec_for("a.example"))}));
    test::Loopback loopback(io);
    test::RawSocket client(loopback.descriptor);
    // The client sends the start of a 512-byte handshake record, one byte at a time.
    Timer timer(io);
    std::string hello("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", 11);
    std::size_t sent = 0;
    std::function<void()> send_byte = [&] {
        timer.expires_after(75ms);
        timer.async_wait([&](auto) {
            if (sent < hello.size()) client.send(hello.substr(sent++, 1));
            send_byte();
        });
    };
    send_byte();
    const auto begin = base::SteadyClock::coarse_now();  // Deadlines start from this clock, which can lag.
    const auto result = run(io, server->accept(std::move(loopback.stream), 1s));
    REQUIRE(result.has_error());
    CHECK(result.error() == asio::error::timed_out);
    CHECK(base::SteadyClock::now() - begin >= 1s);
    CHECK(sent > 1);
    client.wait_end();
}

TEST_CASE("the deadline is cleared after the handshake") {
    asio::io_context io;
    const TestAuthority authority;
    const auto server = load(options_with({authority.issue(spec_for("a.example"))}));
    Handshake pair(io, {}, [&](auto transport) { return server->accept(std::move(transport), 1s); });
    REQUIRE(pair.stream);
    Timer timer(io, 1100ms);
    timer.async_wait([&](auto) { pair.peer.write("late"); });
    CHECK(read_some(io, *pair.stream) == "late");
}

TEST_CASE("a connection remains usable after its TlsServer is destroyed") {
    asio::io_context io;
    const TestAuthority authority;
    auto server = load(options_with({authority.issue(spec_for("a.example"))}));
    auto pair = handshake(io, *server, {});
    server.reset();
    pair.peer.write("hello");
    CHECK(read_some(io, *pair.stream) == "hello");
}

TEST_CASE("TlsServer load errors name the file and the problem") {
    const TestAuthority authority;
    const auto good = authority.issue(spec_for("a.example"));
    const auto other = authority.issue(spec_for("b.example"));
    const auto encrypted = authority.encrypted_key(good);
    const auto garbage = authority.write_file("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    const auto text = authority.write_file("certificate to follow\n");
    const auto bad_chain = authority.write_file(test::read_pem_file(good.certificate) + test::read_pem_file(garbage));

    CHECK(load_error({}) == "a TLS listener requires at least one certificate");
    CHECK(load_error(options_with({{"/nowhere/a.crt", good.private_key}})) ==
          "/nowhere/a.crt: cannot open the file: No such file or directory");
    CHECK(load_error(options_with({{good.certificate, "/nowhere/a.key"}})) ==
          "/nowhere/a.key: cannot open the file: No such file or directory");
    CHECK(load_error(options_with({{text, good.private_key}})) == text + ": no PEM certificate found");
    CHECK(load_error(options_with({{good.certificate, text}})) == text + ": no valid PEM private key found");
    CHECK(load_error(options_with({{good.certificate, good.certificate}})) ==
          good.certificate + ": no valid PEM private key found");
    CHECK(load_error(options_with({{garbage, good.private_key}})).find(garbage + ": cannot parse a certificate") == 0);
    CHECK(load_error(options_with({{bad_chain, good.private_key}})).find(bad_chain + ": cannot parse a certificate") ==
          0);
    CHECK(load_error(options_with({{good.certificate, other.private_key}})) ==
          other.private_key + ": the private key does not match the certificate in " + good.certificate);
    CHECK(load_error(options_with({good, {other.certificate, good.private_key}})) ==
          good.private_key + ": the private key does not match the certificate in " + other.certificate);
    CHECK(load_error(options_with({{good.certificate, encrypted}})) ==
          encrypted + ": the private key is encrypted; provide a key without a password");

    const auto damaged = authority.write_file("-----BEGIN PRIVATE KEY-----\nMAMCAQA=\n-----END PRIVATE KEY-----\n");
    CHECK(load_error(options_with({{good.certificate, damaged}})).starts_with(damaged + ": "));
    const auto weak = authority.issue({.common_name = "weak", .key = CertificateSpec::Key::weak_rsa});
    CHECK(load_error(options_with({weak})).starts_with(weak.certificate + ": cannot use the certificate"));
    CHECK(load_error(options_with({authority.issue({})})) == "loaded");  // This certificate has no host name.

    auto options = options_with({good});
    options.client_auth = Auth::required;
    CHECK(load_error(options) == "client_ca is required when client_auth is enabled");
    options.client_ca = text;
    CHECK(load_error(options) == text + ": no PEM certificate found");
}

TEST_CASE("the certificate and the private key can be in the same file") {
    asio::io_context io;
    const TestAuthority authority;
    const auto files = authority.issue(spec_for("a.example"));
    const auto combined =
        authority.write_file(test::read_pem_file(files.private_key) + test::read_pem_file(files.certificate));
    CHECK(handshake(io, *load(options_with({{combined, combined}})), {}).stream);
}

}  // namespace tls_server_context_test
