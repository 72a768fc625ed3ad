// Tests the stored names of causes and their texts for operators.

#include "core/record/cause.hpp"

#include "support/catch.hpp"

namespace record_cause_test {

using namespace oncegate::core;
using Kind = Cause::Kind;

TEST_CASE("each kind of cause has its own name, and an unknown name is readable") {
    for (int number = 0; number <= static_cast<int>(Kind::redelivered); ++number) {
        const auto kind = static_cast<Kind>(number);
        CHECK(cause_kind(oncegate::base::name_of(kind)) == kind);
    }
    CHECK(oncegate::base::name_of(Kind::none).empty());
    CHECK(oncegate::base::name_of(Kind::timeout) == "timeout");
    CHECK(cause_kind("from_a_later_version") == Kind::other);
}

TEST_CASE("the text of a cause includes its status and its note") {
    CHECK(cause_text({}).empty());
    CHECK(cause_text({Kind::status, 504}) == "the upstream returned status 504");
    CHECK(cause_text({Kind::grpc_status, 14}) == "the upstream's gRPC status was UNAVAILABLE");
    CHECK(cause_text({Kind::grpc_status, -1}) == "the upstream's gRPC status was missing");
    CHECK(cause_text({Kind::resolved, 0, "paid"}) == "resolved by an operator: paid");
    CHECK(cause_text({Kind::other, 0, "free text"}) == "free text");
}

TEST_CASE("the timeouts of gateways and gRPC servers count as timeouts") {
    CHECK(Cause{Kind::status, 524}.is_timeout());
    CHECK(Cause{Kind::grpc_status, 4}.is_timeout());  // DEADLINE_EXCEEDED
    CHECK_FALSE(Cause{Kind::grpc_status, 14}.is_timeout());
    CHECK_FALSE(Cause{Kind::status, 502}.is_timeout());
}

}  // namespace record_cause_test
