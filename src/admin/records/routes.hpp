#pragma once
// Finds the route of a record. A record stores only a route ID, which several routes can share, as those of
// `oncegate proxy --receipts` do. The request in the record's summary then decides.

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "config/config.hpp"
#include "core/record/record.hpp"
#include "core/record/summary.hpp"
#include "routing/router.hpp"

namespace oncegate::admin {

/// Returns true if `route` delivers the stored request of `record`.
bool delivers(const config::Route& route, const core::Record& record);

/// Returns true if the route's current policy allows resending a request that may have been executed. Returns false if
/// the route is not configured, because it could be added again with a policy that forbids duplicates.
bool allows_duplicates(const config::Config& config, const core::Record& record);

class RecordRoutes {
 public:
    explicit RecordRoutes(std::shared_ptr<const config::Config> config);

    const config::Config& config() const { return *config_; }

    /// Returns the name of the record's route, or the record's route ID if there is not exactly one such route.
    std::string name_of(const core::Record& record) const;

    /// Returns true if the record belongs to the route with this name. If no route has the name, it is treated as an
    /// ID. A record that fits none of the routes with its ID belongs to the route that is named like the ID.
    bool belongs_to(const core::Record& record, std::string_view name) const;

    /// Returns the `delivery` setting of the record's route, or the default if the route does not exist.
    core::Delivery delivery_of(const core::Record& record) const;

    /// Returns the names of the labels that the record's route has now, and that `summary` lacks.
    std::vector<std::string> missing_labels(const core::Record& record, const core::RequestSummary& summary) const;

 private:
    /// Returns the routes that can have created the record. A summary has no headers, so there are several if routes
    /// differ only in `match.headers`.
    std::vector<const config::Route*> routes_of(const core::Record& record) const;

    std::shared_ptr<const config::Config> config_;
    mutable std::optional<routing::Router> router_;  ///< Built on first use, because few routes share an ID.
};

}  // namespace oncegate::admin
