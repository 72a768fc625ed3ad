#pragma once
// Detects that a failover or a restart of the server has lost records that this process created. See "Lost records" in
// store/README.md.

#include <cstdint>
#include <optional>

#include "store/loss/recent_claims.hpp"

namespace oncegate::store {

struct LostRecords {
    std::uint64_t count = 0;
    std::int64_t earliest_created_ms = 0;  ///< On the clock of the server that created the record.
    bool is_lower_bound = false;           ///< The oldest claim that was checked is lost, so earlier ones may be too.

    /// Adds the records of `other`, which must have at least one.
    void add(const LostRecords& other);
};

/// Use it only on one thread. It reads records and never writes them.
class LossCheck {
 public:
    using TimePoint = base::SteadyClock::time_point;

    /// `claims` must outlive this object.
    explicit LossCheck(RecentClaims& claims) : claims_(claims) {}

    /// Reports a successful probe that was sent at `sent_at`. A check begins if its Probe::Output::server_started_at
    /// differs from the previous one. The value 0 is ignored.
    void after_probe(std::int64_t server_started_at, TimePoint sent_at);

    /// Reads the records of a check that has begun, one at a time, and returns those that are lost. Returns nullopt if
    /// none is lost, or if a read fails, in which case the next call continues the check. Calls must not overlap.
    Task<std::optional<LostRecords>> run(Store& store);

 private:
    /// The progress of a check.
    struct Progress {
        TimePoint changed_after;  ///< The claims that were confirmed before this time were made on an earlier server.
        LostRecords lost{};
        bool is_oldest_lost = false;     ///< The claim that was read last is lost.
        bool is_earlier_intact = false;  ///< A record has proved that all earlier commits survived.
    };

    void record_result(const RecentClaim& claim, const std::optional<Record>& record);

    RecentClaims& claims_;
    std::int64_t server_started_at_ = 0;
    TimePoint probed_at_{};
    std::optional<Progress> progress_;
};

}  // namespace oncegate::store
