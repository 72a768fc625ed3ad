#include "cli/keys/export_syntax.hpp"

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::cli {

namespace {

/// Returns the line without blank space and without the contents of its strings.
std::string json_structure(std::string_view line) {
    std::string structure;
    bool is_in_string = false;
    for (std::size_t i = 0; i < line.size(); ++i) {
        if (line[i] == '"') is_in_string = !is_in_string;
        if (is_in_string && line[i] == '\\') ++i;
        if (!is_in_string && base::is_visible(line[i])) structure += line[i];
    }
    return structure;
}

/// A header of mysql also has commas, but the lines after it are objects.
bool is_csv(std::string_view line, std::string_view file) {
    if (file.contains(R"("{"")")) return true;
    return line.find_first_of(",;\t|") != line.npos && !file.contains(R"({")") && !line.contains('{');
}

}  // namespace

std::string syntax_advice(std::string_view line, std::string_view file) {
    if (!base::is_utf8(line) || line.contains('\0'))
        return "save the file as UTF-8; mysql needs --default-character-set=utf8mb4";
    if (line.starts_with("\xEF\xBB\xBF")) return "remove the byte order mark of the file that was appended here";
    if (line.contains("}\r{")) return "end the lines with LF or CRLF instead of CR";
    const auto structure = json_structure(line);
    const bool is_object = structure.starts_with('{');
    const auto has_comment = [&](std::string_view mark) {
        return is_object ? structure.contains(mark) : structure.starts_with(mark) && !structure.starts_with("---");
    };
    if (is_object && line.contains(R"(\\")"))
        return "the export may have doubled each backslash; run mysql with --raw, or psql without COPY";
    if (structure.starts_with("{'")) return "write strings in double quotes";
    if (has_comment("//") || has_comment("/*") || has_comment("#") || has_comment("--")) return "remove the comment";
    if (is_object && (structure.contains("NaN") || structure.contains("Infinity")))
        return "JSON has no NaN or Infinity, so write null or a string";
    if (is_object && (structure.contains(",}") || structure.contains(",]") || structure.ends_with("},")))
        return "remove the trailing comma";
    if (!is_object && is_csv(line, file))
        return fmt::format("the file seems to be CSV, which has no responses; write lines such as {}",
                           sample_export_line);
    return "write one object on each line, without a header or footer, as psql -qAt and mysql -NB --raw do";
}

}  // namespace oncegate::cli
