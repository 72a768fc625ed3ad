#include "http/target.hpp"

#include "support/catch.hpp"

namespace authority_test {

using namespace oncegate::http;

TEST_CASE("authority validation does not depend on the Boost version") {
    for (const auto* valid :
         {"10.0.0.1.example.com", "1.2.3.4a:80", "a:65535", "a:", "a%41", "[::1]:80", "[v1.a]", "[V1.a]"}) {
        INFO(valid);
        CHECK(is_host_and_port(valid, PortRule::optional));
    }
    for (const auto* invalid : {"", ":80", "a:65536", "a:99999", "u@a", "a%4", "[fe80::1%25eth0]", "[::1]a", "[]"}) {
        INFO(invalid);
        CHECK_FALSE(is_host_and_port(invalid, PortRule::optional));
    }
}

}  // namespace authority_test
