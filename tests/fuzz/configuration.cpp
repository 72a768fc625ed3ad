// A configuration file: either a configuration or errors, each with its place in the text.

#include "config/load/load.hpp"

#include <algorithm>

#include "cli/explain_request.hpp"
#include "config/explain.hpp"
#include "fuzz.hpp"

void fuzz::run(std::string_view input) {
    const auto variables = [](const std::string& name) {
        return name == "PORT" ? std::optional<std::string>("8080") : std::nullopt;
    };
    const auto loaded = oncegate::config::load_text(input, "fuzz.yaml", variables);
    expect(loaded.config.has_value() == loaded.errors.empty(),
           "there is a configuration exactly when nothing is wrong");
    const auto lines = static_cast<std::size_t>(std::count(input.begin(), input.end(), '\n')) + 1;
    for (const auto& error : loaded.errors) {
        expect(error.line >= 1 && error.line <= lines + 1 && error.column >= 1, "an error has a place in the file");
        expect(!error.message.empty() && error.message.find('\n') == std::string::npos, "an error is one line");
    }
    if (!loaded.config) return;
    const auto request = oncegate::cli::explained_request("POST", "/v1/payments?a=1",
                                                          {"Host: api.example.com", "Idempotency-Key: \"k\""});
    expect(request && !oncegate::config::explain(*loaded.config, *request).empty(), "every configuration is explained");
}
