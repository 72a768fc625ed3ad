// Tests each form of pattern in an indexed list of names.

#include "core/credentials/name_list.hpp"

#include "support/catch.hpp"

namespace credentials_name_list_test {

using namespace oncegate::core;

TEST_CASE("a name list matches whole names, prefixes, suffixes and inner parts") {
    // These patterns share their buckets.
    constexpr auto patterns = std::to_array<std::string_view>({"te", "*-date", "state", "team-*", "*tenant*"});
    constexpr NameList list(patterns);
    for (const auto* name : {"te", "state", "-date", "x-date", "team-", "team-a", "tenant", "x-tenant", "tetenants"})
        CHECK(list.matches(name));
    for (const auto* name : {"", "t", "ate", "date", "x-dates", "x-state", "x-team-a", "x-tenan", "TE", "\xFF\xFF"})
        CHECK_FALSE(list.matches(name));

    constexpr NameList with_words(patterns, BareWords::included);
    CHECK(with_words.matches("date"));
    CHECK_FALSE(with_words.matches("update"));
}

TEST_CASE("converting a name to lower case changes only ASCII capitals at every position") {
    for (int byte = 0; byte < 256; ++byte) {
        const std::string expected(19, static_cast<char>(byte >= 'A' && byte <= 'Z' ? byte + 32 : byte));
        CHECK(oncegate::base::to_lower(std::string(19, static_cast<char>(byte))) == expected);
    }
}

}  // namespace credentials_name_list_test
