// Tests for reading a Result whose error is not an error code.

#include "base/result.hpp"

#include "support/catch.hpp"

namespace result_test {

using namespace oncegate;

TEST_CASE("reading the value of a failed result throws std::logic_error") {
    const Result<int, Error> failed = Error{"no value"};
    CHECK_THROWS_AS(failed.value(), std::logic_error);
}

}  // namespace result_test
