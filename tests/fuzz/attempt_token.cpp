// The names of attempts, as upstreams give them back: an attempt has one name, and whatever else is sent names none.

#include "core/record/attempt_token.hpp"

#include "fuzz.hpp"

void fuzz::run(std::string_view input) {
    using namespace oncegate::core;
    const auto named = read_attempt_token(input);
    if (named) expect(attempt_token(named->id, named->owner, named->attempt) == input, "an attempt has one name");
}
