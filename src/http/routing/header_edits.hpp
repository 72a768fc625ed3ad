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

/// Removes the headers in `edits.remove` from `fields`, then adds or overwrites the headers in `edits.set` in order.
void apply(const HeaderEdits& edits, Fields& fields);

}  // namespace oncegate::http
