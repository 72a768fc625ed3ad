#include "core/policy/policy.hpp"
#include <fmt/format.h>

namespace oncegate::core {

std::string StatusSet::describe() const {
    std::string text;
    for (std::size_t first = 0; first < bits_.size(); ++first) {
        if (!bits_.test(first)) continue;
        std::size_t last = first;
        while (last + 1 < bits_.size() && bits_.test(last + 1)) ++last;
        text += fmt::format("{}{}", text.empty() ? "" : ", ", first);
        if (last > first) text += fmt::format("{}{}", last == first + 1 ? ", " : "-", last);
        first = last;
    }
    return text;
}

}  // namespace oncegate::core
