#include "core/policy/policy.hpp"
#include <fmt/format.h>

namespace oncegate::core {

std::string StatusSet::describe(std::string_view quote) const {
    std::string text;
    for (std::size_t first = 0; first < bits_.size(); ++first) {
        if (!bits_.test(first)) continue;
        std::size_t last = first;
        while (last + 1 < bits_.size() && bits_.test(last + 1)) ++last;
        text += fmt::format("{}{}", text.empty() ? "" : ", ", first);
        if (last > first) text += fmt::format("{}{}", last == first + 1 ? ", " : "-", last);
        first = last;
    }
    for (std::size_t status = 0; status < conditional_.size(); ++status) {
        if (conditional_.test(status)) text += fmt::format("{0}{1}{2}?{1}", text.empty() ? "" : ", ", quote, status);
    }
    return text;
}

}  // namespace oncegate::core
