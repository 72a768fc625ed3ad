#pragma once
// Header modifications configured by a route's `headers` setting.

#include <string>
#include <utility>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

struct HeaderEdits {
    std::vector<std::pair<std::string, std::string>> set;  ///< headers to add or overwrite
    std::vector<std::string> remove;

    bool empty() const { return set.empty() && remove.empty(); }
};

/// Applies the removals first, then the `set` entries in order.
void apply(const HeaderEdits& edits, Fields& fields);

}  // namespace oncegate::http
