// Keeps the user's settings away from the C++ tests, as harness/environment.py does for the Python tests. Each test
// program contains this file, so it also applies without ctest.

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::test {
namespace {

/// Returns true for a variable of Oncegate or libpq, which can name the user's store or admin API.
bool is_user_variable(std::string_view name) {
    constexpr std::array own_prefixes{"ONCEGATE_TEST_", "ONCEGATE_EMPTY_CLUSTER", "ONCEGATE_UPDATE_", "ONCEGATE_FAULT",
                                      "ONCEGATE_SEED",  "ONCEGATE_STEP",          "ONCEGATE_SECONDS"};
    return (name.starts_with("ONCEGATE_") || name.starts_with("PG")) &&
           std::ranges::none_of(own_prefixes, [&](const char* prefix) { return name.starts_with(prefix); });
}

[[gnu::constructor]] void isolate_environment() {
    // A process that a test has started keeps the variables that the test gave it.
    constexpr auto* done = "ONCEGATE_TEST_ENVIRONMENT_IS_CLEAN";
    if (std::getenv(done) != nullptr) return;
    std::vector<std::string> names;
    for (char** entry = environ; *entry != nullptr; ++entry) {
        const std::string_view text = *entry;
        names.emplace_back(text.substr(0, text.find('=')));
    }
    for (const auto& name : names) {
        if (is_user_variable(name)) ::unsetenv(name.c_str());
    }
    // These replace ~/.pgpass, ~/.postgresql and ~/.local/state. No file can exist below /dev/null.
    for (const char* name : {"PGPASSFILE", "PGSSLROOTCERT", "PGSSLCERT", "XDG_STATE_HOME"})
        ::setenv(name, "/dev/null/none", 1);
    ::setenv(done, "1", 1);
}

}  // namespace
}  // namespace oncegate::test
