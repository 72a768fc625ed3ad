#pragma once
// The facts about the routes of one configuration. They are computed when it is loaded, so that a request neither
// compares policies nor visits unrelated routes. routing/selection and routing/bypass apply them to a request.

#include <string>
#include <string_view>
#include <vector>

#include "config/config.hpp"
#include "http/routing/route_table.hpp"
#include "routing/relations.hpp"
#include "routing/substring_index.hpp"

namespace oncegate::routing {

/// Builds the table that maps a request to an index into Config::routes.
http::RouteTable make_route_table(const Config& config);

/// Returns true if `head` has all parts of one of the alternatives in `rule.from`.
bool has_key_in_head(const core::KeyRule& rule, const http::RequestHead& head);

/// Immutable, and shared by all threads. Each Route argument must be an element of `config().routes`. Each list of
/// routes contains indexes into that vector, in ascending order.
class Router {
 public:
    /// `config` must outlive the router and must not change.
    explicit Router(const Config& config);
    explicit Router(const Config&&) = delete;

    const Config& config() const { return config_; }
    const http::RouteTable& table() const { return table_; }

    /// Returns true if a request for `route` has the same record and settings on `other`. Both must have a policy.
    /// If that is true of `/pay` and `/**`, then `POST /PAY` can use `/**` and is still a duplicate of `POST /pay`.
    bool has_same_policy(const Route& route, const Route& other) const;

    /// Returns true if `route` differs from `general` only in that it enables receipts for one exact path. A request
    /// such as `POST /v1%2Fpay` then skips no protection of `/v1/pay` on `/**`, where it has the same record.
    bool only_adds_receipts(const Route& route, const Route& general) const;

    /// Returns false if the path lacks a literal segment of `route`, so that none of its readings can match the route.
    /// `/v1/x/../pay.json` has the literals of `/v1/pay`, but `/v1/refund` does not. See base::fold().
    bool has_literals(const Route& route, std::string_view folded_path) const;

    /// Returns the routes with `authorize`, `signature` or a policy in `mode: enforce`.
    const std::vector<std::size_t>& protected_routes() const { return protected_routes_; }
    /// Returns the protected routes for which has_literals() is true.
    std::vector<std::size_t> candidates(std::string_view folded_path) const;
    /// Returns the routes with `match.headers`.
    const std::vector<std::size_t>& header_routes() const { return header_routes_; }
    /// Returns the routes that store requests for background delivery.
    const std::vector<std::size_t>& delivery_routes() const { return delivery_routes_; }

    /// Returns true if has_key_in_head() is true for the policy of any route.
    bool has_key_of_any_route(const http::RequestHead& head) const;

 private:
    std::size_t index_of(const Route& route) const { return static_cast<std::size_t>(&route - config_.routes.data()); }
    void add_key_rule(const core::KeyRule& rule);
    void index_literals();

    const Config& config_;
    http::RouteTable table_;
    std::vector<std::size_t> policy_groups_;  ///< For each route, the first route with the same records and settings.
    std::vector<std::size_t> groups_without_receipts_;  ///< The same, apart from the settings that receipts imply.
    std::vector<std::vector<std::string>> literals_;    ///< For each route, the words that has_literals() requires.
    SubstringIndex by_literal_;
    std::vector<std::size_t> protected_routes_;
    std::vector<std::size_t> header_routes_;
    std::vector<std::size_t> delivery_routes_;
    std::vector<const core::KeyRule*> key_rules_;  ///< One rule for each distinct `key.from`.
};

}  // namespace oncegate::routing
