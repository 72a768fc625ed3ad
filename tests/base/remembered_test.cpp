#include "base/remembered.hpp"

#include "support/catch.hpp"

namespace remembered_test {

using oncegate::base::remembered;

std::string bracketed(std::string_view text) { return "[" + std::string(text) + "]"; }

TEST_CASE("A remembered result equals the computed one, also if texts share a slot or are too long") {
    std::size_t differences = 0;
    for (int round = 0; round < 2; ++round) {
        for (std::size_t number = 0; number < 5000; ++number) {
            const auto text = std::string(number % 80, '/') + std::to_string(number);
            // The second call finds the result of the first.
            for (int call = 0; call < 2; ++call)
                differences += remembered<bracketed>(text) == bracketed(text) ? 0U : 1U;
        }
    }
    CHECK(differences == 0);
    CHECK(remembered<bracketed>("") == "[]");
}

}  // namespace remembered_test
