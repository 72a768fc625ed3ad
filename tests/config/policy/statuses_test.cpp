// Tests how the two lists of statuses depend on each other and on the rest of a policy.

#include "config/support.hpp"

namespace policy_statuses_test {

using namespace config_test;
using namespace oncegate::core;

Policy policy_of(const std::string& settings, const std::string& named = "{ base: { lease: 60s } }") {
    return *load_valid(with_policy("{ policy: base, scope: [route], " + settings + " }", named)).routes[0].policy;
}

TEST_CASE("a status that a file lists leaves the other, inherited list") {
    const auto freed = policy_of("record: { free_statuses: [add 524] }").record;
    CHECK(freed.unknown_statuses.describe() == "502, 504, 520, 522");
    CHECK(freed.listed_free_statuses.describe() == "524");
    CHECK_FALSE(policy_of("record: { unknown_statuses: [add 409] }").record.free_statuses.mentions(409));
    const std::string named = "{ base: { record: { unknown_statuses: [500], free_statuses: [add 402] } } }";
    const auto inherited = policy_of("record: { free_statuses: [add 500] }", named).record;
    CHECK(inherited.unknown_statuses.empty());
    CHECK(inherited.listed_free_statuses.describe() == "402, 500");
}

TEST_CASE("a default status counts as declared only after add, unless the route receives events") {
    const auto declared = [](const std::string& settings) {
        return policy_of(settings, "{ base: { record: { free_statuses: [add 409] } } }")
            .record.listed_free_statuses.describe();
    };
    CHECK(declared(R"(record: { free_statuses: [402, 409, 429, "503?"] })") == "402");
    CHECK(declared("record: { free_statuses: [add 429] }") == "409, 429");
    CHECK(declared("preset: aws-client-token, record: { free_statuses: [400, 429] }").empty());
    CHECK(declared("preset: webhook, record: { free_statuses: [429] }") == "429");
}

TEST_CASE("a conditional entry frees neither a gateway's 502 nor a status that the file lists as unknown") {
    CHECK(policy_of(R"(record: { free_statuses: ["502?", "520?"] })").record.unknown_statuses.describe() ==
          "502, 504, 522, 524");
    CHECK(policy_of(R"(record: { free_statuses: ["503?"] })", "{ base: { record: { unknown_statuses: [503] } } }")
              .record.unknown_statuses.contains(503));
}

TEST_CASE("a preset frees server errors only if the policy declares that a repetition is tolerated") {
    const std::string preset = GENERATE("stripe-v1", "stripe-v2", "aws-client-token");
    const auto frees_503 = [&](const std::string& settings) {
        return policy_of("preset: " + preset + ", " + settings).record.free_statuses.contains(503);
    };
    CHECK_FALSE(frees_503("ttl: 1h"));
    CHECK_FALSE(frees_503("unknown_outcome: hold"));
    CHECK(frees_503("unknown_outcome: retry"));
    CHECK(frees_503("receipts: true"));
    CHECK(frees_503("delivery: async, unknown_outcome: hold"));
}

TEST_CASE("stripe-v2 retries an unknown outcome only for background delivery") {
    CHECK(policy_of("preset: stripe-v2").unknown_outcome == UnknownOutcomeRule::hold);
    for (const std::string settings : {"completer: { attempts: 2 }", "delivery: async"}) {
        const auto policy = policy_of("preset: stripe-v2, " + settings);
        CHECK(policy.unknown_outcome == UnknownOutcomeRule::retry);
        CHECK(policy.record.free_statuses.describe() == "300-599");
    }
    // This preset disables the inherited completer, which then declares nothing.
    CHECK_FALSE(policy_of("preset: aws-client-token", "{ base: { completer: { attempts: 2 } } }")
                    .record.free_statuses.contains(500));
}

}  // namespace policy_statuses_test
