#pragma once
// Parses the settings in deploy/docs/reference. Each setting has a third-level heading with its name, a line such as
// "**Type:** integer. **Default:** `0`." and a description.

#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "support/catch.hpp"

namespace config_test {

struct DocumentedSetting {
    std::string path;           ///< For example, "server.limits.in_flight".
    std::string default_value;  ///< A YAML value. Empty if the setting is required or its default is given in prose.
};

/// Reads the next paragraph and joins its lines with spaces. Returns an empty string at the end of the input.
inline std::string read_paragraph(std::istream& input) {
    std::string paragraph;
    input >> std::ws;
    for (std::string line; std::getline(input, line) && !line.empty();) {
        paragraph.append(paragraph.empty() ? "" : " ").append(line);
    }
    return paragraph;
}

/// Returns the text between `marker` and the next backtick, or an empty string if `marker` is absent.
inline std::string code_after(const std::string& text, std::string_view marker) {
    const auto position = text.find(marker);
    if (position == std::string::npos) return {};
    const auto begin = position + marker.size();
    return text.substr(begin, text.find('`', begin) - begin);
}

/// Returns the settings on a page, with `prefix` added to each name. Fails the test if an entry is incomplete.
inline std::vector<DocumentedSetting> parse_documented_settings(const std::string& page, const std::string& prefix) {
    std::vector<DocumentedSetting> settings;
    std::istringstream input(page);
    while (input) {
        const auto name = code_after(read_paragraph(input), "### `");
        if (name.empty()) continue;
        const auto summary = read_paragraph(input);
        const auto description = read_paragraph(input);
        CAPTURE(name, summary);
        REQUIRE(summary.starts_with("**Type:** "));
        REQUIRE((summary.ends_with("**Required.**") || summary.find("**Default:** ") != std::string::npos));
        REQUIRE(description.ends_with('.'));
        settings.push_back({prefix + name, code_after(summary, "**Default:** `")});
    }
    return settings;
}

}  // namespace config_test
