#pragma once
// The tables of config/README.md that list keys: those whose second column is called "default".

#include <algorithm>
#include <array>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "support/catch.hpp"

namespace config_test {

struct ManualRow {
    std::string path;           ///< "server.limits.in_flight"
    std::string default_value;  ///< as YAML; empty: the manual says it in words
    bool required = false;
    std::string text;  ///< the whole line
};

/// Where the keys of a table belong, by the title above it.
inline constexpr std::array<std::pair<std::string_view, std::string_view>, 11> places_of_tables{{
    {"## server", "server."},
    {"## admin", "admin."},
    {"## store", "store."},
    {"## upstreams", "upstreams.NAME."},
    {"## routes", "routes[]."},
    {"### Browsers of other origins", "routes[].cors."},
    {"### Asking whether a request may pass", "routes[].authorize."},
    {"### Tokens", "routes[].jwt."},
    {"## The idempotency policy", "routes[].idempotency."},
    {"### Requests that the proxy sends by itself", "routes[].idempotency.completer."},
    {"## log, tracing", ""},
}};

/// What stands in backticks, in order.
inline std::vector<std::string> code_in(std::string_view cell) {
    std::vector<std::string> found;
    for (auto begin = cell.find('`'); begin != std::string_view::npos; begin = cell.find('`')) {
        const auto end = cell.find('`', begin + 1);
        found.emplace_back(cell.substr(begin + 1, end - begin - 1));
        cell.remove_prefix(end + 1);
    }
    return found;
}

/// A line about several keys has a default for each, or one in words for all.
inline void add_rows(const std::string& line, std::string_view place, std::vector<ManualRow>& rows) {
    const auto first_end = line.find(" | ");
    const auto second_end = line.find('|', first_end + 3);
    const std::string second = line.substr(first_end + 3, second_end - first_end - 3);
    const auto keys = code_in(line.substr(0, first_end));
    const auto defaults = second.starts_with('`') ? code_in(second) : std::vector<std::string>(keys.size());
    std::string group;
    for (std::size_t i = 0; i < keys.size(); ++i) {
        const std::string key = keys[i].starts_with('.') ? group + keys[i] : keys[i];
        group = key.substr(0, key.rfind('.'));
        rows.push_back({std::string(place) + key, defaults.at(i), second == "required ", line});
    }
}

inline std::vector<ManualRow> rows_of(const std::string& manual) {
    std::vector<ManualRow> rows;
    std::istringstream lines(manual);
    std::string title;
    bool in_table = false;
    for (std::string line; std::getline(lines, line);) {
        if (line.starts_with('#')) title = line;
        if (!line.starts_with("| ")) in_table = in_table && line.starts_with('|');
        if (in_table && line.starts_with("| `")) {
            const auto* place = std::find_if(places_of_tables.begin(), places_of_tables.end(),
                                             [&](const auto& known) { return known.first == title; });
            REQUIRE(place != places_of_tables.end());
            add_rows(line, place->second, rows);
        }
        if (line.find(" | default | ") != std::string::npos) in_table = true;
    }
    return rows;
}

}  // namespace config_test
