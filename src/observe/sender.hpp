#pragma once
// Decides whether two writes have the same sender. The result affects only the report.

#include <functional>
#include <string_view>

#include "core/credentials/caller.hpp"
#include "http/routing/client_address.hpp"

namespace oncegate::observe {

/// What a request shows about its sender. The referenced data must outlive this object.
struct Sender {
    const core::Caller& caller;
    http::Peer peer;
};

/// Returns true if the request has a verified identity, a value in `credentials.include`, a session cookie, or an
/// Authorization header that is not in `credentials.ignore`. Placeholders do not count. A client certificate counts
/// only if `credentials.include` lists it and the peer is not a trusted proxy.
bool identifies_caller(const Sender& sender);

/// Calls `add` with each string, other than the scope and the content, in which a repeat must equal the first write.
void for_each_sender_value(const Sender& sender, const std::function<void(std::string_view)>& add);

}  // namespace oncegate::observe
