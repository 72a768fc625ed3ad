// Fuzzes the configuration loader. It must return either a configuration or errors with valid source locations.

#include "routing/load.hpp"

#include <algorithm>

#include "cli/commands.hpp"
#include "fuzz.hpp"
#include "routing/explain.hpp"

void fuzz::run(std::string_view input) {
    const auto variables = [](const std::string& name) {
        return name == "PORT" ? std::optional<std::string>("8080") : std::nullopt;
    };
    const auto loaded = oncegate::routing::load_text(input, "fuzz.yaml", variables);
    expect(loaded.config.has_value() == loaded.errors.empty(), "loading succeeds if and only if there are no errors");
    const auto lines = static_cast<std::size_t>(std::count(input.begin(), input.end(), '\n')) + 1;
    for (const auto& error : loaded.errors) {
        expect(error.line >= 1 && error.line <= lines + 1 && error.column >= 1, "the error location is valid");
        expect(!error.message.empty() && error.message.find('\n') == std::string::npos, "the message is one line");
    }
    if (!loaded.config) return;
    const auto request = oncegate::cli::make_explain_request("POST", "/v1/payments?a=1",
                                                             {"Host: api.example.com", "Idempotency-Key: \"k\""});
    expect(request && !oncegate::routing::explain(*loaded.config, *request).empty(), "explain produces output");
}
