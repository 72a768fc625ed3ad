#pragma once
// What `oncegate explain` prints: the route a request takes, the policy in force with the origin of every value, and
// what the request brings for key, scope and fingerprint. Pure; printing and exit codes are the command's.

#include <boost/json/object.hpp>
#include <optional>
#include <string>
#include <vector>

#include "config/config.hpp"
#include "http/message.hpp"

namespace oncegate::config {

/// A request as the command line gives it: `url` is absolute (http or https) or a path with an optional query,
/// `headers` are `Name: value` lines. An absolute URL's authority becomes the Host field unless a header gives one.
/// Nothing when the proxy would refuse such a request; `why` then says so in one sentence.
std::optional<http::RequestHead> explained_request(const std::string& method, const std::string& url,
                                                   const std::vector<std::string>& headers, std::string& why);

/// Several lines, each ended by a newline.
std::string explain(const Config& config, const http::RequestHead& head);

/// "  name      value" with the value in a column of its own.
std::string row(const std::string& name, const std::string& value, std::size_t width);

/// "https://payments:9000", "unix:/run/app.sock".
std::string server_text(const base::Endpoint& server);

std::string listeners_text(const Server& server);
std::string forwarding_text(const Route& route);
std::string upstream_text(const Upstream& upstream);
/// Empty for a route that asks nobody and verifies no token.
std::string access_text(const Config& config, const Route& route);

/// What tokens and the authorisation service will say is not known here; some text in its place shows that the part of
/// the scope is there.
struct ScopeStandIns {
    explicit ScopeStandIns(const std::vector<core::ScopePart>& parts);
    boost::json::object claims;
    http::Fields answer;
};

}  // namespace oncegate::config
