// Fuzzes the parser for attempt tokens received from upstreams. Each attempt must have exactly one valid encoding.

#include "core/record/tokens.hpp"

#include "fuzz.hpp"

void fuzz::run(std::string_view input) {
    using namespace oncegate::core;
    const auto token = read_attempt_token(input);
    if (token) expect(attempt_token(token->id, token->owner, token->attempt) == input, "the token is canonical");
}
