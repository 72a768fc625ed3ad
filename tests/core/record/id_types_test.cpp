// Checks at compile time that one kind of ID cannot take the place of another, and that the types cost nothing.

#include <concepts>
#include <functional>
#include <type_traits>

#include "core/record/guard.hpp"
#include "support/catch.hpp"

namespace oncegate::core::id_types_test {
namespace {

template <class Id>
struct Call {
    Id id;
    int other = 0;
};

template <class Wanted, class Given>
constexpr bool initializes_member = requires(Given given) { Call<Wanted>{given}; };

template <class Wanted, class Given>
constexpr bool is_accepted =
    std::is_convertible_v<Given, Wanted> || std::is_assignable_v<Wanted&, Given> || initializes_member<Wanted, Given> ||
    std::invocable<std::equal_to<>, Wanted, Given> || std::invocable<std::less<>, Wanted, Given>;

template <class Wanted, class... Given>
constexpr bool accepts_only_itself =
    ((is_accepted<Wanted, Given> == std::same_as<Wanted, Given>) && ...) && (std::same_as<Wanted, Given> + ...) == 1;

template <class... Ids>
constexpr bool are_distinct = (accepts_only_itself<Ids, Ids...> && ...);

static_assert(are_distinct<RecordId, GuardId, base::Digest, OwnerToken, OperationId, CallerDigest>);

static_assert(std::invocable<decltype(keeps_guard), Policy, GuardId, Record>);
static_assert(!std::invocable<decltype(keeps_guard), Policy, RecordId, Record>);

static_assert(sizeof(RecordId) == 32 && sizeof(OwnerToken) == 16 && alignof(RecordId) == 1);
static_assert(std::is_trivially_copyable_v<RecordId> && std::is_trivially_default_constructible_v<RecordId>);

TEST_CASE("an ID starts as zeros, is ordered by its bytes, and keeps them in an explicit conversion") {
    CHECK(RecordId{} == RecordId::Bytes{});
    CHECK(RecordId{1, 2} == RecordId::Bytes{1, 2});
    CHECK(RecordId{1, 255} < RecordId{2});
    CHECK(GuardId(RecordId{1, 2}) == GuardId{1, 2});
}

}  // namespace
}  // namespace oncegate::core::id_types_test
