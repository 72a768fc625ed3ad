#include "config/yaml/pasted_text.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/text/ascii.hpp"

namespace oncegate::config {

namespace {

constexpr std::string_view blank_space = " \t\r";

constexpr std::pair<std::string_view, std::string_view> unusual_spaces[] = {
    {"\u00A0", "a no-break space (U+00A0)"},
    {"\u200B", "a zero-width space (U+200B)"},
    {"\u202F", "a narrow no-break space (U+202F)"},
    {"\u3000", "an ideographic space (U+3000)"},
};

std::vector<std::string_view> split_lines(std::string_view text) {
    std::vector<std::string_view> lines;
    while (!text.empty()) lines.push_back(base::take_until(text, '\n'));
    return lines;
}

bool is_blank_line(std::string_view line) { return line.find_first_not_of(blank_space) == std::string_view::npos; }

std::string_view without_comment(std::string_view line) {
    return line.starts_with('#') ? std::string_view() : line.substr(0, line.find(" #"));
}

void report_unusual_spaces(std::string_view line, std::size_t number, Diagnostics& errors) {
    for (const auto& [character, name] : unusual_spaces) {
        const auto offset = without_comment(line).find(character);
        if (offset == std::string_view::npos) continue;
        errors.add(SourceLocation{number, offset + 1},
                   "this is {}, which YAML does not treat as a space; replace it with an ordinary space", name);
    }
}

}  // namespace

bool check_lines(std::string_view yaml, Diagnostics& errors) {
    std::size_t number = 0;
    bool is_first = true;
    for (const auto line : split_lines(yaml)) {
        ++number;
        // yaml-cpp does not end a line at CR, so a comment would silently include the settings after it.
        if (const auto end = line.find('\r'); end != std::string_view::npos && !is_blank_line(line.substr(end))) {
            errors.add(SourceLocation{number, end + 1},
                       "the line ends with a carriage return (CR) alone; save the file with LF or CRLF line ends");
            return false;
        }
        // An indented fence can belong to a value of several lines.
        const auto text = is_first ? base::trim_ows(line) : line;
        if (text.starts_with("```") || text.starts_with("~~~")) {
            errors.add(SourceLocation{number, 1}, "this line is a Markdown code fence, not YAML; remove it");
            return false;
        }
        is_first = is_first && is_blank_line(line);
    }
    return true;
}

void explain_unusual_spaces(std::string_view yaml, Diagnostics& errors) {
    if (errors.count() == 0) return;
    const auto lines = split_lines(yaml);
    for (const auto& error : errors.sorted("")) {
        if (error.line == 0) continue;
        if (error.line <= lines.size()) report_unusual_spaces(lines[error.line - 1], error.line, errors);
        if (!error.message.starts_with("invalid YAML")) continue;
        // The parser often notices a missing separator only on the next line.
        auto previous = std::min(error.line - 1, lines.size());
        while (previous > 0 && is_blank_line(without_comment(lines[previous - 1]))) --previous;
        if (previous > 0) report_unusual_spaces(lines[previous - 1], previous, errors);
    }
}

}  // namespace oncegate::config
