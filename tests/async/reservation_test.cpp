#include <thread>
#include <vector>
#include "async/counters.hpp"
#include "support/catch.hpp"

namespace reservation_test {

using namespace oncegate;
using async::Reservation;

TEST_CASE("a reservation grows up to the shared limit and is freed on destruction") {
    std::atomic<std::uint64_t> total = 0;
    Reservation first(total);
    REQUIRE(first.grow_to(4, 10));
    {
        Reservation second(total);
        CHECK(second.grow_to(2, 10));
        CHECK_FALSE(second.grow_to(7, 10));
        CHECK(total == 6);
        CHECK(second.grow_to(6, 10));
        CHECK(total == 10);
    }
    CHECK(total == 4);
}

TEST_CASE("a reservation does not shrink if the requested size or the limit is lowered") {
    std::atomic<std::uint64_t> total = 0;
    Reservation reservation(total);
    REQUIRE(reservation.grow_to(4, 10));
    CHECK(reservation.grow_to(3, 2));
    CHECK_FALSE(reservation.grow_to(5, 2));
    CHECK(total == 4);
}

TEST_CASE("concurrent reservations never exceed the limit") {
    std::atomic<std::uint64_t> total = 0;
    std::atomic<bool> exceeded = false;
    const auto reserve = [&] {
        for (int i = 0; i < 20'000; ++i) {
            Reservation reservation(total);
            if (reservation.grow_to(2, 3) && total > 3) exceeded = true;
        }
    };
    std::vector<std::thread> threads;
    for (int i = 0; i < 4; ++i) threads.emplace_back(reserve);
    for (auto& thread : threads) thread.join();
    CHECK_FALSE(exceeded);
    CHECK(total == 0);
}

}  // namespace reservation_test
