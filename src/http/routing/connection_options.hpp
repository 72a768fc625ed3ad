#pragma once
// Parses the Connection header (RFC 9110, section 7.6.1), which lists hop-by-hop fields and can request an upgrade.

#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

/// The connection options of one message. `fields` must outlive this object and must not be modified. The common
/// options (close, keep-alive, upgrade and te) need no allocation.
class ConnectionOptions {
 public:
    explicit ConnectionOptions(const Fields& fields);

    /// Returns true if the field is hop-by-hop only because Connection lists it. The comparison is case-insensitive.
    bool nominates(std::string_view name) const { return !nominated_.empty() && is_listed(name); }

    bool upgrade() const { return upgrade_; }

 private:
    bool is_listed(std::string_view name) const;

    /// Sorted case-insensitively for binary search, to avoid quadratic time with many options and many fields.
    std::vector<std::string_view> nominated_;
    bool upgrade_ = false;
};

}  // namespace oncegate::http
