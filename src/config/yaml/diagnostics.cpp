#include "config/yaml/diagnostics.hpp"

#include <fmt/ranges.h>

#include <algorithm>
#include <numeric>

#include "base/text/ascii.hpp"

namespace oncegate::config {

namespace {

/// Escapes control characters, because values quoted from the file can contain newlines or terminal escape sequences.
std::string escape_controls(std::string_view message) {
    std::string line;
    for (const char c : message) {
        if (c == '\n') {
            line.append("\\n");
        } else if (base::is_control(c)) {
            line += fmt::format("\\x{:02x}", static_cast<int>(c));
        } else {
            line.push_back(c);
        }
    }
    return line;
}

}  // namespace

std::string ConfigError::text() const { return fmt::format("{}:{}:{}: {}", file, line, column, message); }

void Diagnostics::add(SourceLocation location, std::string_view message) {
    ++count_;
    if (!muted_.contains(location)) messages_.emplace(location, escape_controls(message));
}

void Diagnostics::add(const Node& node, std::string_view message) {
    add(node.location, "{}{}{}", node.path, node.path.empty() ? "" : ": ", message);
}

std::vector<ConfigError> Diagnostics::sorted(const std::string& file) const {
    std::vector<ConfigError> errors;
    for (const auto& [location, message] : messages_) errors.push_back({file, location.line, location.column, message});
    return errors;
}

std::size_t edit_distance(std::string_view a, std::string_view b) {
    std::vector<std::vector<std::size_t>> cost(a.size() + 1, std::vector<std::size_t>(b.size() + 1));
    for (std::size_t i = 0; i <= a.size(); ++i) cost[i][0] = i;
    std::iota(cost[0].begin(), cost[0].end(), std::size_t{0});
    for (std::size_t i = 1; i <= a.size(); ++i) {
        for (std::size_t j = 1; j <= b.size(); ++j) {
            const std::size_t substitution_cost = a[i - 1] == b[j - 1] ? 0 : 1;
            cost[i][j] = std::min({cost[i - 1][j] + 1, cost[i][j - 1] + 1, cost[i - 1][j - 1] + substitution_cost});
            if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1]) {
                cost[i][j] = std::min(cost[i][j], cost[i - 2][j - 2] + 1);
            }
        }
    }
    return cost[a.size()][b.size()];
}

std::string name_hint(std::string_view input, const std::vector<std::string>& known) {
    constexpr std::size_t max_compared_length = 64;
    const std::string* nearest = nullptr;
    std::size_t nearest_distance = std::max<std::size_t>(1, input.size() / 3) + 1;
    if (input.size() <= max_compared_length) {
        for (const auto& name : known) {
            const auto distance = edit_distance(input, name);
            if (distance < nearest_distance) {
                nearest = &name;
                nearest_distance = distance;
            }
        }
    }
    if (nearest != nullptr) return fmt::format("; did you mean '{}'?", *nearest);
    constexpr std::size_t max_listed = 17;
    if (known.empty() || known.size() > max_listed) return "";
    return fmt::format("; expected {}{}", known.size() == 1 ? "" : "one of ", fmt::join(known, ", "));
}

}  // namespace oncegate::config
