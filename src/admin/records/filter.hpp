#pragma once
// The filter of a record listing. The store applies the state, route and time range. The other conditions are applied
// here, because the values that they test may be encrypted in the store.

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>

#include "admin/records/json.hpp"
#include "base/result.hpp"
#include "core/record/record.hpp"
#include "core/record/summary.hpp"

namespace oncegate::admin {

/// A record must satisfy every condition. An empty member matches all records.
struct RecordFilter {
    std::vector<std::string> states;  ///< state names as the API reports them; the record must have one of them
    std::string route;                ///< a route ID
    std::int64_t since_ms = 0;        ///< the earliest creation time, inclusive
    std::int64_t until_ms = std::numeric_limits<std::int64_t>::max();  ///< the end of the range, exclusive
    std::string reason;                                                ///< a substring in lower case
    std::string request_id;
    std::vector<core::Label> labels;

    /// Adds the condition of a decoded query parameter. A duration is relative to `now_ms`. Returns an error if the
    /// name is unknown or the value is invalid.
    Result<void, Error> add(std::string_view name, std::string_view value, std::int64_t now_ms);

    /// Tests the conditions that need no RecordDetails, so that the caller can avoid loading them.
    bool matches_request(const core::Record& record) const;
    /// Tests the state and the reason.
    bool matches_outcome(const core::Record& record, const RecordDetails& details) const;
};

}  // namespace oncegate::admin
