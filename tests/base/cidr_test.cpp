// Tests for CIDR parsing, matching and formatting.

#include "base/cidr.hpp"

#include "support/catch.hpp"

namespace cidr_test {

using namespace oncegate::base;

TEST_CASE("a network contains exactly the addresses that match its prefix") {
    struct Row {
        const char* network;
        const char* inside;
        const char* outside;
    };
    const auto row = GENERATE(values<Row>({
        {"10.0.0.0/8", "10.255.0.1", "11.0.0.1"},
        {"10.0.0.0/9", "10.127.255.255", "10.128.0.0"},
        {"192.0.2.7", "192.0.2.7", "192.0.2.8"},
        {"192.0.2.4/30", "192.0.2.7", "192.0.2.8"},
        {"0.0.0.0/0", "255.255.255.255", "::1"},
        {"fd00::/8", "fdff::1", "fe00::1"},
        {"2001:db8::/33", "2001:db8:7fff::1", "2001:db8:8000::1"},
        {"::1", "::1", "::2"},
        {"10.0.0.0/8", "::ffff:10.1.2.3", "::ffff:11.1.2.3"},
        {"::ffff:10.0.0.0/104", "10.1.2.3", "11.1.2.3"},
        {"fe80::/10", "fe80::1%eth0", "fd80::1"},
    }));
    INFO(row.network);
    const auto network = Cidr::parse(row.network);
    REQUIRE(network);
    CHECK(network->contains(row.inside));
    CHECK_FALSE(network->contains(row.outside));
    CHECK_FALSE(network->contains(""));
    CHECK_FALSE(network->contains("localhost"));
    CHECK_FALSE(network->contains("10.0.0.1:80"));
}

TEST_CASE("malformed CIDR notation is rejected") {
    for (const auto* text : {"", "10.0.0.0/", "10.0.0.0/33", "10.0.0.0/-1", "10.0.0.0/08", "10.0.0.0/8x", "10.0.0/8",
                             "::/129", "::1/", "localhost", "10.0.0.0 /8", "fe80::1%eth0", "[::1]", "/8"}) {
        INFO(text);
        CHECK_FALSE(Cidr::parse(text));
    }
}

TEST_CASE("masking a network clears the host bits") {
    CHECK(Cidr::parse("10.1.2.3/8")->masked().text() == "10.0.0.0/8");
    CHECK(Cidr::parse("10.129.2.3/9")->masked().text() == "10.128.0.0/9");
    CHECK(Cidr::parse("10.0.0.0/8")->masked() == *Cidr::parse("10.0.0.0/8"));
    CHECK(Cidr::parse("192.0.2.7")->masked().text() == "192.0.2.7");
    CHECK(Cidr::parse("192.0.2.7/0")->masked().text() == "0.0.0.0/0");
    CHECK(Cidr::parse("2001:DB8::1/32")->masked().text() == "2001:db8::/32");
    CHECK(Cidr::parse("fd00::1")->text() == "fd00::1");
    CHECK(Cidr::parse("::1/0")->masked().text() == "::/0");
}

TEST_CASE("a host is loopback only if it is localhost or a loopback address") {
    for (const auto* host : {"localhost", "LocalHost", "127.0.0.1", "127.255.0.2", "127.1", "127.0.0.01", "::1",
                             "0:0::1", "::1%lo", "::ffff:127.0.0.1"}) {
        INFO(host);
        CHECK(is_loopback(host));
    }
    for (const auto* host : {"", "127.example.com", "127.0.0.1.example.com", "127.0.0.1x", "localhost.example.com",
                             "127", "126.255.255.255", "128.0.0.1", "0.0.0.0", "::", "::2", "::ffff:10.0.0.1"}) {
        INFO(host);
        CHECK_FALSE(is_loopback(host));
    }
}

TEST_CASE("IP addresses are converted to canonical form") {
    CHECK(canonical_address("2001:DB8:0:0::0001") == "2001:db8::1");
    CHECK(canonical_address("::ffff:192.0.2.7") == "192.0.2.7");
    CHECK(canonical_address("192.0.2.7") == "192.0.2.7");
    CHECK_FALSE(canonical_address("192.0.2.07"));
    CHECK_FALSE(canonical_address("192.0.2"));
    CHECK_FALSE(canonical_address(""));
    CHECK_FALSE(canonical_address("fe80::1%eth0"));
    CHECK_FALSE(canonical_address("_hidden"));
}

TEST_CASE("contains_address checks every network and returns false for an empty list") {
    CHECK_FALSE(contains_address("10.0.0.1", {}));
    CHECK(contains_address("10.0.0.1", {*Cidr::parse("::1"), *Cidr::parse("10.0.0.0/8")}));
}

}  // namespace cidr_test
