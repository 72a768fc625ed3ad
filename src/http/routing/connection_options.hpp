#pragma once
// Parses the Connection header (RFC 9110, section 7.6.1), which lists hop-by-hop fields and can request an upgrade.

#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

/// The parsed Connection header of one message. `fields` must outlive this object and must not be modified. Parsing
/// allocates no memory for the common values (close, keep-alive, upgrade and te).
class ConnectionOptions {
 public:
    explicit ConnectionOptions(const Fields& fields);

    /// Returns true if the header `name` must be removed only because the Connection header lists it. Returns false for
    /// headers that are always hop-by-hop. The comparison is case-insensitive.
    bool nominates(std::string_view name) const { return !nominated_.empty() && is_listed(name); }

    bool upgrade() const { return upgrade_; }

 private:
    bool is_listed(std::string_view name) const;

    /// The header names listed in Connection. They are sorted case-insensitively for binary search, so that a message
    /// with many headers and a long Connection list does not take quadratic time.
    std::vector<std::string_view> nominated_;
    bool upgrade_ = false;
};

}  // namespace oncegate::http
