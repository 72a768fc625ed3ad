#pragma once
// Edits of header fields that a route asks for (`headers`).

#include <string>
#include <utility>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

struct HeaderEdits {
    std::vector<std::pair<std::string, std::string>> set;  ///< replaces every line of that name, or adds one
    std::vector<std::string> remove;

    bool empty() const { return set.empty() && remove.empty(); }
};

/// `remove` first, then `set` in its order.
void apply(const HeaderEdits& edits, Fields& fields);

}  // namespace oncegate::http
