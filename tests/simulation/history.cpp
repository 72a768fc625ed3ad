#include "simulation/history.hpp"

#include <cstdio>
#include <cstdlib>
#include <functional>

#include "simulation/scheduler.hpp"

namespace oncegate::simulation {

namespace {

Outcome* run_outcome = nullptr;
Printing run_printing;

}  // namespace

void start_history(Outcome& outcome, Printing printing) {
    run_outcome = &outcome;
    run_printing = printing;
}

void add_event(int subject, std::string_view text) {
    auto& hash = run_outcome->trace_hash;
    hash = hash * 1'099'511'628'211 + std::hash<std::string_view>()(text) + static_cast<std::uint64_t>(now().count());
    const bool is_selected = run_printing.subject == all_keys || subject == all_keys || subject == run_printing.subject;
    if (!run_printing.is_enabled || !is_selected) return;
    const auto key = subject >= 0 ? fmt::format("key-{}", subject) : "";
    fmt::print("{:10.6f}  {:5}  {}\n", std::chrono::duration<double>(now()).count(), key, text);
    std::fflush(stdout);
}

void reach(Reached situation, bool condition) {
    if (condition) ++run_outcome->reached[static_cast<std::size_t>(situation)];
}

void fail_run(int subject, std::string_view message) {
    note(subject, "VIOLATION: {}", message);
    message.copy(run_outcome->violation.data(), run_outcome->violation.size() - 1);
    run_outcome->subject = subject;
    std::_Exit(EXIT_SUCCESS);
}

}  // namespace oncegate::simulation
