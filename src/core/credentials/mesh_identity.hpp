#pragma once
// Parses X-Forwarded-Client-Cert, the header in which Envoy reports the client's certificate.

#include <span>
#include <string>
#include <vector>

namespace oncegate::core {

/// Returns the values of X-Forwarded-Client-Cert without the certificate of each element that has a SPIFFE URI. All
/// instances of a workload have that URI, but each has its own certificate.
std::vector<std::string> mesh_identity(std::span<const std::string> values);

}  // namespace oncegate::core
