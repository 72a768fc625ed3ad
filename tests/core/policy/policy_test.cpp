#include "core/policy/policy.hpp"

#include "support/catch.hpp"

namespace policy_policy_test {

using oncegate::core::Policy;
using oncegate::core::StatusSet;

TEST_CASE("a status set is formatted as a compact list of codes and ranges") {
    CHECK(StatusSet{}.describe().empty());
    CHECK(StatusSet{404}.describe() == "404");
    CHECK(StatusSet{308, 307}.describe() == "307, 308");
    CHECK(StatusSet{307, 308}.add(500, 599).describe() == "307, 308, 500-599");
    CHECK(StatusSet{200, 201, 202, 204}.describe() == "200-202, 204");
    CHECK(StatusSet{100, 599}.describe() == "100, 599");
    CHECK(StatusSet().add(100, 599).describe() == "100-599");
}

TEST_CASE("the status lists have the documented defaults") {
    const Policy policy;
    CHECK(policy.record.free_statuses.describe() ==
          "307, 308, 401, 403, 407, 409, 419, 421, 423, 425, 429, 408?, 503?, 529?");
    CHECK(policy.record.unknown_statuses.describe() == "502, 504, 520, 522, 524");
    CHECK(!policy.record.free_statuses.overlaps(policy.record.unknown_statuses));
    CHECK(!policy.record.free_statuses.contains(500));
    CHECK(!policy.record.free_statuses.contains(303));
}

TEST_CASE("a status set does not contain out-of-range codes") {
    const auto all = StatusSet().add(100, 599);
    CHECK(!all.contains(-1));
    CHECK(!all.contains(99));
    CHECK(!all.contains(1000));
    CHECK(!all.contains(1'000'000));
}

TEST_CASE("the statuses 600 to 999 are members of a status set if 599 is") {
    for (const int status : {600, 999}) {
        CHECK(StatusSet{599}.contains(status));
        CHECK(StatusSet().add_conditional({599}).mentions(status));
        CHECK(!StatusSet().add(100, 598).mentions(status));
    }
}

TEST_CASE("two status sets overlap when they share a status") {
    CHECK(StatusSet{502, 504}.overlaps(StatusSet().add(500, 502)));
    CHECK(!StatusSet{502}.overlaps(StatusSet{503}));
    CHECK(!StatusSet{}.overlaps(StatusSet{503}));
}

}  // namespace policy_policy_test
