#include <cstdio>
#include <cstdlib>
#include <string>

#include "simulation/campaign.hpp"
#include "simulation/faults.hpp"
#include "support/catch.hpp"

namespace oncegate::simulation::simulation_test {

std::string setting(const char* name, std::string_view fallback) {
    const char* value = std::getenv(name);
    return std::string(value != nullptr ? value : fallback);
}

/// Runs seeds from `first` for as long as `continues` accepts the number of finished seeds. Fails at the first
/// violation, and if the seeds did not reach the required situations.
void run_campaign(std::uint64_t first, const auto& continues) {
    Outcome total;
    std::uint64_t count = 0;
    for (; continues(count); ++count) {
        const auto seed = first + count;
        const auto outcome = run_seed(seed);
        if (!outcome.passed()) {
            run_seed(seed, {}, {true, outcome.subject});
            FAIL(fmt::format("seed {}: {}", seed, outcome.violation.data()));
        }
        for (std::size_t index = 0; index < total.reached.size(); ++index)
            total.reached[index] += outcome.reached[index];
    }
    fmt::print("{} seeds passed, starting with seed {}\n", count, first);
    for (std::size_t index = 0; index < total.reached.size(); ++index) {
        fmt::print("{:10}  {}\n", total.reached[index], reached_names[index]);
        INFO("situation: " << reached_names[index]);
        if (count >= 100 || static_cast<Reached>(index) <= Reached::dead_letter) CHECK(total.reached[index] > 0);
    }
}

/// Searches the seeds from 1 for `fault`, and prints the first one that reveals it. Other kinds of scenario are
/// skipped.
void find_fault(const Fault& fault) {
    constexpr std::uint64_t max_seed = 40'000;
    for (std::uint64_t seed = 1; seed <= max_seed; ++seed) {
        if (kind_of(seed) != fault.kind) continue;
        const auto outcome = run_seed(seed, fault.name);
        const std::string_view violation = outcome.violation.data();
        if (outcome.passed() || violation.find(fault.violation) == std::string_view::npos) continue;
        fmt::print("{:28} seed {:<5} {}\n", fault.name, seed, violation);
        std::fflush(stdout);
        INFO("seed " << seed << " must pass without " << fault.name);
        CHECK(run_seed(seed).passed());
        return;
    }
    FAIL_CHECK(fault.name << " was not found");
}

TEST_CASE("the invariants hold and all work is finished for fixed seeds") {
    run_campaign(1, [](std::uint64_t count) { return count < ONCEGATE_SIMULATION_SEEDS; });
}

TEST_CASE("a seed determines the trace") {
    for (std::uint64_t seed = 1; seed <= ONCEGATE_SIMULATION_SEEDS / 8; ++seed) {
        INFO("seed " << seed);
        const auto hash = run_seed(seed).trace_hash;
        CHECK(run_seed(seed).trace_hash == hash);
        if (seed == 1) CHECK(run_seed(0).trace_hash != hash);
    }
}

TEST_CASE("faults", "[.]") {
    const auto selected = setting("ONCEGATE_FAULT", "");
    for (const auto& fault : faults) {
        if (selected.empty() || selected == fault.name) find_fault(fault);
    }
}

TEST_CASE("campaign", "[.]") {
    // This program's std::random_device is deterministic. A campaign runs fewer than one seed per millisecond.
    const auto fresh = std::chrono::system_clock::now().time_since_epoch() / 1ms;
    const auto first = std::stoull(setting("ONCEGATE_SEED", std::to_string(fresh)));
    const auto end =
        std::chrono::steady_clock::now() + std::chrono::seconds(std::stoi(setting("ONCEGATE_SECONDS", "600")));
    run_campaign(first, [end](std::uint64_t) { return std::chrono::steady_clock::now() < end; });
}

TEST_CASE("history", "[.]") {
    const auto outcome = run_seed(std::stoull(setting("ONCEGATE_SEED", "1")), setting("ONCEGATE_FAULT", ""), {true});
    fmt::print("trace hash {:016x}\n", outcome.trace_hash);
    INFO(outcome.violation.data());
    CHECK(outcome.passed());
}

}  // namespace oncegate::simulation::simulation_test
