#pragma once
// Encodes the rows of the table `routes` and the codes of `store.abandon_keys`. Both are stable formats, which
// tests/routing/stored_routes_test.cpp pins. The names of the settings are in routing/identity_settings.

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "routing/record_identity.hpp"

namespace oncegate::routing {

/// The stored form of an ID that no longer has routes.
inline constexpr std::string_view empty_route_row = "[]";

/// Returns the stored form of the routes in `mode: enforce`, by route ID. It is a JSON array, because several routes
/// can share an ID. Equal settings have equal text.
std::map<std::string, std::string> encode_identities(const std::vector<RouteIdentity>& routes);
/// Reads the stored form of the routes with `id`. If `text` is unreadable, the result is a route that matches all
/// requests and differs from every route.
std::vector<RouteIdentity> decode_identities(std::string_view id, std::string_view text);

/// Returns the entry of `store.abandon_keys`, in the form ROUTE@CODE, that permits a change of the stored route `id`.
/// `refused` has the differences for each affected request. Its order and its duplicates do not matter.
std::string encode_acknowledgment(std::string_view id, const std::vector<SettingChanges>& refused);

}  // namespace oncegate::routing
