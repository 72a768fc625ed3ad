// Tests the settings that earlier versions accepted and that have since been removed.

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "config/support.hpp"

namespace load_removed_test {

using namespace config_test;
using oncegate::base::contains;

namespace {

/// Returns a configuration whose policy has the setting `path`, which contains at most one dot.
std::string with_setting(const std::string& path, const std::string& value) {
    const auto dot = path.find('.');
    const auto setting = dot == path.npos
                             ? fmt::format("{}: {}", path, value)
                             : fmt::format("{}: {{ {}: {} }}", path.substr(0, dot), path.substr(dot + 1), value);
    return with_policy("{ scope: [route], " + setting + " }");
}

/// Returns a configuration whose upstream is called `throttle` and has `setting`.
std::string with_upstream_setting(const std::string& setting) {
    return "server: { listeners: [{ bind: 127.0.0.1:8080 }] }\n"
           "routes: [{ name: one, match: { path: /** }, upstream: throttle }]\n"
           "upstreams: { throttle: { servers: [http://127.0.0.1:9000], " +
           setting + " } }\n";
}

}  // namespace

TEST_CASE("a removed setting causes a warning with its former default, and an error with any other value") {
    const auto [path, former_default, other] = GENERATE(table<std::string, std::string, std::string>({
        {"expose_token", "false", "true"},
        {"key.content_paths", "", "[/orders]"},
        {"key.content_window", "10s", "1m"},
    }));
    CAPTURE(path);
    const auto message = "routes[0].idempotency." + path + ": was removed in version 1.0; ";
    const auto warnings = load_valid(with_setting(path, former_default)).ignored_settings;
    REQUIRE(warnings.size() == 1);
    CHECK(warnings[0].starts_with(message));
    const auto errors = load_errors(with_setting(path, other));
    CAPTURE(errors);
    CHECK(contains(errors, message));
    CHECK(std::ranges::count(errors, '\n') == 1);
}

TEST_CASE("an upstream's throttle still loads, with a warning if it is true") {
    CHECK(load_valid(with_upstream_setting("throttle: false")).ignored_settings.empty());
    const auto warnings = load_valid(with_upstream_setting("throttle: true")).ignored_settings;
    REQUIRE(warnings.size() == 1);
    CHECK(warnings[0].starts_with("upstreams.throttle.throttle: was removed"));
    CHECK(contains(load_errors(with_upstream_setting("throttle: 5")), "upstreams.throttle.throttle"));
    CHECK(contains(load_errors(with_upstream_setting("pool: { throttle: true }")), "unknown key 'throttle'"));
}

TEST_CASE("a name that the operator chose is not taken for a removed setting") {
    const auto config = load_valid(with_policy("{ policy: expose_token }", "{ expose_token: { scope: [route] } }"));
    CHECK(config.ignored_settings.empty());
}

}  // namespace load_removed_test
