// Tests for identifying a client from forwarding headers (RFC 7239, `trusted_proxies`) or from its certificate.

#include "http/routing/client_address.hpp"

#include <random>

#include "support/catch.hpp"

namespace routing_client_address_test {

using namespace oncegate::base;
using namespace oncegate::http;

namespace {

const std::vector<Cidr> trusted{*Cidr::parse("10.0.0.0/8"), *Cidr::parse("fd00::/8")};

Peer make_peer(std::string_view address, std::string_view scheme = "http") {
    return {address, scheme, contains_address(address, trusted) ? Peer::Trust::trusted : Peer::Trust::none};
}

std::string address(const Fields& fields, std::string_view peer = "10.0.0.1") {
    return client_address(make_peer(peer), fields, trusted);
}

std::string scheme(const Fields& fields, std::string_view peer = "10.0.0.1", std::string_view listener = "http") {
    return std::string(client_scheme(make_peer(peer, listener), fields, trusted));
}

}  // namespace

TEST_CASE("forwarding headers from an untrusted peer are ignored") {
    CHECK(address({{"X-Forwarded-For", "198.51.100.1"}, {"Forwarded", "for=198.51.100.2"}}, "192.0.2.7") ==
          "192.0.2.7");
    CHECK(address({}, "192.0.2.7") == "192.0.2.7");
    CHECK(address({{"X-Forwarded-For", "198.51.100.1"}}, "") == "");
}

TEST_CASE("the rightmost untrusted address in X-Forwarded-For is the client") {
    struct Row {
        std::string_view list;
        std::string_view client;
    };
    const auto row = GENERATE(values<Row>({
        {"198.51.100.1", "198.51.100.1"},
        {"203.0.113.9, 198.51.100.1", "198.51.100.1"},            // The first address may be spoofed.
        {"203.0.113.9, 198.51.100.1, 10.0.0.2", "198.51.100.1"},  // The last address is a trusted proxy.
        {"198.51.100.1,10.0.0.2 ,\t10.0.0.3", "198.51.100.1"},
        {"10.0.0.9, 10.0.0.2", "10.0.0.9"},  // If all addresses are trusted, the leftmost is used.
        {"2001:db8::1, fd00::2", "2001:db8::1"},
        {"2001:DB8:0::1", "2001:db8::1"},  // The result is canonical.
        {"[2001:db8::1]:4711", "2001:db8::1"},
        {"[2001:db8::1]", "2001:db8::1"},
        {"198.51.100.1:4711", "198.51.100.1"},
        {"::ffff:198.51.100.1", "198.51.100.1"},
        {"::ffff:10.0.0.5", "10.0.0.5"},
        {"198.51.100.1, , ,", "198.51.100.1"},  // Empty elements are skipped.
        {"", "10.0.0.1"},
        {"unknown", "10.0.0.1"},
        {"198.51.100.1, unknown, 10.0.0.2", "10.0.0.2"},  // The search stops at the last valid address.
        {"198.51.100.1, _hidden", "10.0.0.1"},
        {"198.51.100.1, 10.0.0.2:x", "10.0.0.1"},
        {"198.51.100.1, 10.0.0.256", "10.0.0.1"},
        {"198.51.100.1, [10.0.0.2]", "10.0.0.1"},
        {"198.51.100.1, [fd00::2", "10.0.0.1"},
        {"198.51.100.1, 10.0.0.2:123456", "10.0.0.1"},
        {"198.51.100.1, localhost", "10.0.0.1"},
        {"198.51.100.1, 10.2", "10.0.0.1"},
        {"198.51.100.1, 0000:0000:0000:0000:0000:ffff:0010.0000.0000.0002", "10.0.0.1"},
        {"198.51.100.1, ::ff00:a00:2", "::ff00:a00:2"},  // This is not the IPv4-mapped form of 10.0.0.2.
    }));
    INFO(row.list);
    CHECK(address({{"X-Forwarded-For", row.list}}) == row.client);
}

TEST_CASE("multiple X-Forwarded-For lines are read as one list") {
    CHECK(address({{"X-Forwarded-For", "203.0.113.9"}, {"x-forwarded-for", "198.51.100.1, 10.0.0.2"}}) ==
          "198.51.100.1");
    CHECK(address({{"X-Forwarded-For", "198.51.100.1"}, {"X-Forwarded-For", "10.0.0.2"}}) == "198.51.100.1");
}

TEST_CASE("Forwarded is used if X-Forwarded-For is absent") {
    struct Row {
        std::string_view value;
        std::string_view client;
    };
    const auto row = GENERATE(values<Row>({
        {"for=198.51.100.1", "198.51.100.1"},
        {"For=\"198.51.100.1:4711\";proto=http;by=10.0.0.1", "198.51.100.1"},
        {"for=192.0.2.43, FOR=\"[2001:db8:cafe::17]\"", "2001:db8:cafe::17"},
        {"for=\"[2001:db8:cafe::17]:4711\" , for=10.0.0.2", "2001:db8:cafe::17"},
        {"for=203.0.113.9, for=198.51.100.1;host=\"a,b;c\", for=10.0.0.2", "198.51.100.1"},
        {"for=\"198.51.100\\.1\"", "198.51.100.1"},  // quoted-pair
        {"for=10.0.0.9, for=10.0.0.2", "10.0.0.9"},
        {"for=198.51.100.1, for=unknown", "10.0.0.1"},
        {"for=198.51.100.1, for=_gazonk", "10.0.0.1"},
        {"for=198.51.100.1, for=_gazonk, for=10.0.0.2", "10.0.0.2"},
        {"for=198.51.100.1, by=10.0.0.2", "10.0.0.1"},  // An element without `for` ends the search.
        {"for=198.51.100.1;;proto=http, ,", "198.51.100.1"},
        {"", "10.0.0.1"},
        {"for = 198.51.100.1", "10.0.0.1"},  // A malformed header is ignored entirely.
        {"for=198.51.100.1;for=203.0.113.9", "10.0.0.1"},
        {"for=\"198.51.100.1", "10.0.0.1"},
        {"for=\", for=198.51.100.1", "10.0.0.1"},
        {"for=198.51.100.1 proto=http", "10.0.0.1"},
        {"198.51.100.1", "10.0.0.1"},
        {"for=[2001:db8::1]", "10.0.0.1"},  // an IPv6 address must be quoted
        {"for=", "10.0.0.1"},
        {"for=198.51.100.1;proto=\"\"", "10.0.0.1"},
        {"for=198.51.100.1\\", "10.0.0.1"},
        {"for=\"a\\", "10.0.0.1"},
    }));
    INFO(row.value);
    CHECK(address({{"Forwarded", row.value}}) == row.client);
}

TEST_CASE("a Forwarded header with more than 1,000 elements is ignored") {
    std::string value = "for=198.51.100.1";
    for (int count = 1; count < 1'000; ++count) value += ",for=10.0.0.2";
    CHECK(address({{"Forwarded", value}}) == "198.51.100.1");
    CHECK(address({{"Forwarded", value + ",for=10.0.0.2"}}) == "10.0.0.1");
}

TEST_CASE("random forwarding headers always produce a valid address and scheme") {
    const std::string alphabet = "for=proto\"\\;,:[]_. 10123fd\t";
    std::minstd_rand random(20261130);
    for (int round = 0; round < 20'000; ++round) {
        std::string value;
        for (auto length = random() % 40; length > 0; --length) value += alphabet[random() % alphabet.size()];
        INFO(value);
        const auto* name = round % 2 == 0 ? "Forwarded" : "X-Forwarded-For";
        CHECK(canonical_address(address({{name, value}})));
        const auto result = scheme({{name, value}});
        CHECK((result == "http" || result == "https"));
    }
}

TEST_CASE("X-Forwarded-For takes precedence over Forwarded") {
    CHECK(address({{"Forwarded", "for=203.0.113.9"}, {"X-Forwarded-For", "198.51.100.1"}}) == "198.51.100.1");
    CHECK(address({{"Forwarded", "for=203.0.113.9"}, {"X-Forwarded-For", "unknown"}}) == "10.0.0.1");
}

TEST_CASE("the client scheme is determined by the listener or a trusted proxy") {
    CHECK(scheme({}, "192.0.2.7", "https") == "https");
    CHECK(scheme({{"X-Forwarded-Proto", "http"}}, "10.0.0.1", "https") == "https");
    CHECK(scheme({{"X-Forwarded-Proto", "https"}}, "192.0.2.7") == "http");
    CHECK(scheme({{"X-Forwarded-Proto", "https"}}) == "https");
    CHECK(scheme({{"X-Forwarded-Proto", "HTTPS, http"}}) == "https");
    CHECK(scheme({{"X-Forwarded-Proto", "http, https"}}) == "http");
    CHECK(scheme({{"X-Forwarded-Proto", "wss"}}) == "https");
    CHECK(scheme({{"X-Forwarded-Proto", "gopher"}}) == "http");
    CHECK(scheme({{"X-Forwarded-Proto", "http"}, {"Forwarded", "for=1.1.1.1;proto=https"}}) == "http");
    CHECK(scheme({{"Forwarded", "for=198.51.100.1;proto=https"}}) == "https");
    CHECK(scheme({{"Forwarded", "for=198.51.100.1;proto=https, for=10.0.0.2;proto=http"}}) == "https");
    CHECK(scheme({{"Forwarded", "for=203.0.113.1;proto=https, for=198.51.100.1;proto=http"}}) == "http");
    CHECK(scheme({{"Forwarded", "proto=https"}}) == "https");
    CHECK(scheme({{"Forwarded", "proto=\"https"}}) == "http");
    CHECK(scheme({{"X-Forwarded-Ssl", "on"}}) == "https");
    CHECK(scheme({}) == "http");
}

TEST_CASE("a certificate identity prefers URI names, then the subject, other names and the fingerprint") {
    const std::string fingerprint = "ab12";
    CHECK(certificate_identity("CN=pay,O=Example", {"dns:pay.example", "uri:spiffe://example/pay"}, fingerprint) ==
          "uri:spiffe://example/pay");
    CHECK(certificate_identity("CN=pay,O=Example", {"uri:b", "uri:a"}, fingerprint) == "uri:a, uri:b");
    CHECK(certificate_identity("CN=pay,O=Example", {"dns:pay.example"}, fingerprint) == "subject:CN=pay,O=Example");
    CHECK(certificate_identity("", {"email:b@example", "dns:a.example"}, fingerprint) ==
          "dns:a.example, email:b@example");
    CHECK(certificate_identity("", {}, fingerprint) == "sha256:ab12");
}

TEST_CASE("the claimed address prefers X-Forwarded-For, then Forwarded, X-Real-IP and the peer") {
    const auto sender = make_peer("192.0.2.1");
    Fields fields;
    CHECK(claimed_address(sender, fields) == "192.0.2.1");
    fields.add("X-Real-IP", "192.0.2.2");
    CHECK(claimed_address(sender, fields) == "192.0.2.2");
    fields.add("Forwarded", "for=192.0.2.3, for=10.0.0.1");
    CHECK(claimed_address(sender, fields) == "192.0.2.3");
    fields.add("X-Forwarded-For", "192.0.2.4, 10.0.0.1");
    CHECK(claimed_address(sender, fields) == "192.0.2.4");
}

TEST_CASE("a reported scheme or host is untrusted only if the proxy replaces it with another") {
    struct Row {
        Peer::Trust trust;
        FieldView report;
        bool is_untrusted;
    };
    const auto row = GENERATE(values<Row>({
        {Peer::Trust::none, {"X-Forwarded-Proto", "https"}, true},
        {Peer::Trust::none, {"X-Forwarded-Proto", "http"}, false},
        {Peer::Trust::none, {"X-Forwarded-Host", "A.example"}, false},
        {Peer::Trust::scheme, {"X-Forwarded-Proto", "https"}, false},
        {Peer::Trust::scheme, {"X-Forwarded-Host", "b.example"}, true},
        {Peer::Trust::host, {"X-Forwarded-Host", "b.example"}, false},
    }));
    CAPTURE(row.trust, row.report.name, row.report.value);
    const RequestHead head{"POST", "/", HttpVersion::http11, {{"Host", "a.example"}, row.report}};
    CHECK(has_untrusted_report({"192.0.2.7", "http", row.trust}, head) == row.is_untrusted);
}

}  // namespace routing_client_address_test
