// Tests the settings that version 0.3.0 accepted and that have since been removed.

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "config/support.hpp"

namespace load_removed_test {

using namespace config_test;
using oncegate::base::contains;

namespace {

/// Returns a configuration with the setting `path`. Its parent must be one of the mappings below.
std::string with_setting(const std::string& path, const std::string& value) {
    const auto dot = path.rfind('.');
    const auto in = [&](std::string_view parent) {
        return path.substr(0, dot) == parent ? fmt::format("{}: {}, ", path.substr(dot + 1), value) : "";
    };
    const auto in_policy = [&](const std::string& suffix) { return in("routes[0].idempotency" + suffix); };
    return fmt::format(
        "server: {{ listeners: [{{ bind: ':8080' }}], timeouts: {{ {}head: 1s }} }}\n"
        "log: {{ {}level: info }}\n"
        "upstreams: {{ app: {{ {}servers: ['http://a'], health: {{ {}path: / }}, ejection: {{ {}failures: 1 }} }} }}\n"
        "routes:\n"
        "  - name: one\n"
        "    match: {{ path: /** }}\n"
        "    upstream: app\n"
        "    authorize: {{ {}url: 'http://b' }}\n"
        "    cors: {{ {}allow_origins: ['*'] }}\n"
        "    idempotency: {{ {}scope: [route], key: {{ {}syntax: any }}, in_flight: {{ {}action: reject }},\n"
        "      unknown_outcome: ask, ask: {{ {}get: '/{{key}}' }}, record: {{ {}}}, replay: {{ {}}} }}\n",
        in("server.timeouts"), in("log"), in("upstreams.app"), in("upstreams.app.health"), in("upstreams.app.ejection"),
        in("routes[0].authorize"), in("routes[0].cors"), in_policy(""), in_policy(".key"), in_policy(".in_flight"),
        in_policy(".ask"), in_policy(".record"), in_policy(".replay"));
}

}  // namespace

TEST_CASE("a removed setting causes a warning with its former default, and an error with any other value") {
    const auto [path, former_default, other] = GENERATE(table<std::string, std::string, std::string>({
        {"server.timeouts.write_idle", "30s", "1m"},
        {"log.file", "", "access.log"},
        {"log.slow", "", "1s"},
        {"log.hash_key_file", "", "secret.txt"},
        {"upstreams.app.balance", "round_robin", "least_requests"},
        {"upstreams.app.health.unhealthy_after", "3", "1"},
        {"upstreams.app.health.healthy_after", "2", "1"},
        {"upstreams.app.ejection.time", "10s", "1m"},
        {"routes[0].authorize.timeout", "5s", "1s"},
        {"routes[0].cors.max_age", "10m", "0s"},
        {"routes[0].idempotency.status_endpoint", "false", "true"},
        {"routes[0].idempotency.key.min_length", "1", "16"},
        {"routes[0].idempotency.in_flight.retry_after", "1s", "5s"},
        {"routes[0].idempotency.ask.done", "[200]", "[200, 204]"},
        {"routes[0].idempotency.record.accept_encoding", "as-is", "identity"},
        {"routes[0].idempotency.replay.marker", "Idempotent-Replayed", "''"},
        {"routes[0].idempotency.replay.date", "original", "now"},
    }));
    CAPTURE(path);
    const auto message = path + ": was removed in version 0.4.0; ";
    const auto warnings = load_valid(with_setting(path, former_default)).ignored_settings;
    REQUIRE(warnings.size() == 1);
    CHECK(warnings[0].starts_with(message));
    const auto errors = load_errors(with_setting(path, other));
    CAPTURE(errors);
    CHECK(contains(errors, message));
    CHECK(std::ranges::count(errors, '\n') == 1);
}

TEST_CASE("a blank replay.marker, which disabled the header, is an error") {
    CHECK(contains(load_errors(with_setting("routes[0].idempotency.replay.marker", "")), "was removed"));
}

TEST_CASE("a name that the operator chose is not taken for a removed setting") {
    const auto config = load_valid(with_policy("{ policy: balance }", "{ balance: { scope: [route] } }"));
    CHECK(config.ignored_settings.empty());
}

TEST_CASE("mode: shadow causes one error, which names mode: observe") {
    const auto errors = load_errors(GENERATE(with_policy("{ scope: [route], mode: shadow }"),
                                             with_policy("{ scope: [route], policy: a }", "{ a: { mode: shadow } }")));
    CAPTURE(errors);
    CHECK(contains(errors, "'shadow' was removed in version 0.4.0; use mode: observe"));
    CHECK(std::ranges::count(errors, '\n') == 1);
    load_valid("store: { url: none }\n" + with_policy("{ scope: [route], mode: observe }"));
}

}  // namespace load_removed_test
