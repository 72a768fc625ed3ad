#pragma once
// Extracts identity information from X.509 certificates.

#include <string>
#include <vector>

#include "net/stream.hpp"
#include "net/tls/handles.hpp"

namespace oncegate::net {

/// Returns the subject, alternative names and fingerprint. Alternative names that are not visible ASCII are omitted.
PeerCertificate describe_certificate(X509* certificate);

/// Returns the certificate's DNS alternative names, or its common name if it has none (RFC 6125, section 6.4.4). The
/// names are lower-case and may contain wildcards.
std::vector<std::string> host_names(X509* certificate);

}  // namespace oncegate::net
