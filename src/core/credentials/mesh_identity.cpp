#include "core/credentials/mesh_identity.hpp"

#include <algorithm>

namespace oncegate::core {

namespace {

/// Removes and returns the text up to the next `separator` outside quotes, and also removes the separator.
std::string_view take_unquoted(std::string_view& text, char separator) {
    std::size_t end = 0;
    for (bool is_quoted = false; end < text.size() && (is_quoted || text[end] != separator); ++end) {
        if (text[end] == '"') is_quoted = !is_quoted;
        if (text[end] == '\\' && is_quoted) ++end;
    }
    const auto taken = text.substr(0, end);
    text.remove_prefix(std::min(end + 1, text.size()));
    return taken;
}

}  // namespace

std::vector<std::string> mesh_identity(std::span<const std::string> values) {
    std::vector<std::string> result;
    for (std::string_view rest : values) {
        while (!rest.empty()) {
            std::string all, stable;
            bool has_spiffe_uri = false;
            for (auto element = take_unquoted(rest, ','); !element.empty();) {
                const auto pair = take_unquoted(element, ';');
                const auto name = pair.substr(0, pair.find('='));
                has_spiffe_uri = has_spiffe_uri || pair.starts_with("URI=spiffe://");
                all.append(pair).append(";");
                // With an open quote, a client could hide the element that its proxy appends inside an ignored value.
                const bool is_ignored = (name == "Hash" || name == "Cert" || name == "Chain") && !pair.contains(',');
                if (!is_ignored) stable.append(pair).append(";");
            }
            result.push_back(has_spiffe_uri ? stable : all);
        }
    }
    return result;
}

}  // namespace oncegate::core
