#pragma once
// Searches the store for the records on which a change of routes depends. No index covers the route of a record, so a
// search that finds nothing reads every record. Searches therefore share their scans, and can pause and resume.

#include <set>
#include <string>
#include <vector>

#include "base/clock.hpp"
#include "routing/change_plan.hpp"
#include "store/store.hpp"

namespace oncegate::server {

class RecordSearches {
 public:
    using Deadline = base::SteadyClock::time_point;

    /// Runs `searches` until each has a result, or until `deadline`. Each scan reads at least one page. If the previous
    /// call had the same searches and did not finish them, this call resumes them. The arguments must outlive the task.
    Task<store::StoreResult<void>> run(store::Store& store, const std::vector<routing::RecordSearch>& searches,
                                       Deadline deadline);

    /// Returns one result for each search of the latest run(). An unfinished search has timed out.
    const std::vector<routing::SearchResult>& results() const { return results_; }
    bool is_finished() const { return scans_.empty(); }
    /// Returns the creation time back to which the latest page has read, or 0 if it is not known.
    std::int64_t reached_ms() const { return reached_ms_; }

 private:
    /// The scan for all searches that have the same conditions apart from their routes.
    struct Scan {
        store::ListRecords query;
        bool needs_queued_event = false;
        std::vector<std::size_t> pending{};  ///< The searches without a result, as indexes into `searches_`.
        std::int64_t started_ms = 0;         ///< The store's time at the first page.
    };

    void start(const std::vector<routing::RecordSearch>& searches);
    void select_routes(Scan& scan) const;
    void add_page(Scan& scan, store::ListRecords::Page page);

    std::vector<routing::RecordSearch> searches_;
    std::vector<routing::SearchResult> results_;
    std::vector<Scan> scans_;  ///< The unfinished scans.
    std::int64_t reached_ms_ = 0;
};

}  // namespace oncegate::server
