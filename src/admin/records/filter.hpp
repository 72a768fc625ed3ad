#pragma once
// The filter of `GET /v1/records` and `GET /v1/incidents`, documented in deploy/docs/reference/admin-api.md.

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>

#include "admin/records/json.hpp"
#include "admin/records/lookup.hpp"
#include "admin/records/routes.hpp"
#include "base/result.hpp"
#include "core/record/record.hpp"
#include "core/record/summary.hpp"

namespace oncegate::admin {

/// The result of a condition. The order makes std::min() a logical "and", and std::max() a logical "or".
enum class FilterMatch : std::uint8_t {
    no,
    unreadable,  ///< The value to test has expired, is truncated or corrupt, or cannot be decrypted.
    beginning,   ///< The stored value matches, but it may be only the beginning of the request's value.
    yes,
};

struct SearchTerm {
    std::string text;
    std::vector<IdPrefix> ids;      ///< The IDs of the records that `text` can identify.
    std::vector<std::string> keys;  ///< The result of keys_of_text().
};

/// A record must satisfy every condition. An empty member matches all records.
struct RecordFilter {
    std::vector<std::string> states;  ///< The record must have one of them. See has_state().
    std::string route;                ///< A route name or ID.
    std::int64_t since_ms = 0;        ///< The earliest creation time, inclusive.
    std::int64_t until_ms = std::numeric_limits<std::int64_t>::max();  ///< The end of the range, exclusive.
    std::string reason;  ///< In lower case; a substring, the whole reason in double quotes, or the name of a cause.
    std::string request_id;
    std::vector<core::Label> labels;
    std::vector<std::string> statuses;  ///< The recorded response must have one of them, such as "500" or "5xx".
    std::string path;                   ///< Whole consecutive segments of the request's path.
    SearchTerm search;       ///< A key, a label or its value, a request ID, a trace ID, a reference or a record ID.
    SearchTerm wide_search;  ///< The parameter `q`: as `search` or `path`, or a value whose beginning is stored.

    /// Adds the condition of a decoded query parameter. A duration is relative to `now_ms`. Returns an error if the
    /// name is unknown or the value is invalid.
    Result<void, Error> add(std::string_view name, std::string_view value, std::int64_t now_ms);

    /// Sets the IDs and keys of the search terms. The caller must call it after the last add().
    void find_ids(const Services& services);

    /// Returns true if a condition tests the summary of the request.
    bool reads_summary() const;

    /// Tests the conditions that need no RecordDetails, so that the caller can avoid loading them. If `route` is set,
    /// the record must have that route's ID.
    FilterMatch match_record(const core::Record& record, const RecordRoutes& routes) const;

    /// Tests the state and the reason.
    bool matches_outcome(const core::Record& record, const RecordDetails& details) const;
};

}  // namespace oncegate::admin
