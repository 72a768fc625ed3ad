#include "cli/keys/service_export.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <boost/json/parse.hpp>
#include <boost/json/parser.hpp>
#include <boost/json/serialize.hpp>
#include <map>
#include <utility>

#include "admin/records/supplied_response.hpp"
#include "base/text/ascii.hpp"
#include "base/text/file.hpp"
#include "cli/keys/api.hpp"
#include "cli/keys/export_syntax.hpp"
#include "cli/keys/export_time.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

constexpr auto export_members = std::to_array<std::string_view>(
    {"match", "time", "exported", "status", "json", "headers", "trailers", "body", "body_text"});

/// The admin API accepts 8 MiB, which must also hold the reason and the precondition.
constexpr std::size_t max_resolution_bytes = (8U << 20) - (16U << 10);

json::parse_options export_syntax() {
    json::parse_options options;
    options.max_depth = 256;
    return options;
}

/// Removes a JSON value and the separator after it from `text`, which must start with a valid value. Returns the text
/// of the value.
std::string_view take_json_value(std::string_view& text) {
    json::parser parser({}, export_syntax());
    const auto length = parser.write_some(text.data(), text.size());
    auto value = text.substr(0, length);
    value = value.substr(0, value.find_last_not_of(" \t\r") + 1);
    value.remove_prefix(value.find_first_not_of(" \t\r"));
    text.remove_prefix(text.find_first_of(":,}", length) + 1);
    return value;
}

/// Returns the text of each member of a valid JSON object. A parsed value would round its numbers.
std::map<std::string, std::string_view> written_members(std::string_view object) {
    std::map<std::string, std::string_view> members;
    object.remove_prefix(object.find('{') + 1);
    while (object.contains("\"")) {
        const auto written_name = json::parse(take_json_value(object));
        const std::string name(written_name.as_string());
        if (!std::ranges::contains(export_members, name))
            throw BadInput(fmt::format("the member {} is unknown; the members are {}", json::serialize(written_name),
                                       fmt::join(export_members, ", ")));
        if (!members.emplace(name, take_json_value(object)).second)
            throw BadInput(fmt::format("the member \"{}\" is repeated", name));
    }
    return members;
}

/// Adds the header `Content-Type: application/json`, unless there is a Content-Type. read_resolution() rejects headers
/// of an invalid form.
void add_json_type(json::value& headers) {
    const auto is_type = [](std::string_view name) { return base::iequals(name, "Content-Type"); };
    if (headers.is_null()) headers.emplace_object();
    if (auto* object = headers.if_object()) {
        if (std::ranges::none_of(*object, [&](const auto& member) { return is_type(member.key()); }))
            object->emplace("Content-Type", "application/json");
    } else if (auto* pairs = headers.if_array()) {
        const auto is_type_pair = [&](const json::value& pair) {
            const auto* items = pair.if_array();
            return items != nullptr && !items->empty() && items->front().is_string() &&
                   is_type(items->front().get_string());
        };
        if (std::ranges::none_of(*pairs, is_type_pair))
            pairs->push_back(json::array{"Content-Type", "application/json"});
    }
}

/// Replaces the member `json`, which was written as `text`, with the members that the admin API has for it.
void convert_json_body(json::object& line, std::string_view text) {
    // An outer join produces null for a row that does not exist.
    if (line.at("json").is_null()) throw BadInput("\"json\" is null; omit it for a response without a body");
    if (line.contains("body") || line.contains("body_text"))
        throw BadInput(R"(a line can have only one of "json", "body" and "body_text")");
    line.erase("json");
    line["body_text"] = text;
    add_json_type(line["headers"]);
}

/// Applies the checks of the admin API, so that no line can fail after other records have changed.
void validate_resolution(const std::string& members) {
    if (members.size() > max_resolution_bytes) throw BadInput("the response exceeds the admin API's limit of 8 MiB");
    admin::JsonBody body(members);
    admin::read_resolution(body);
    if (const auto valid = body.validate(); !valid)
        throw BadInput(string_at(json::parse(valid.error().body).as_object(), "detail"));
}

void add_export_line(ServiceExport& listed, std::string_view text, std::string_view file, std::int64_t modified_ms) {
    boost::system::error_code error;
    auto value = json::parse(text, error, {}, export_syntax());
    if (error) throw BadInput(fmt::format("invalid JSON ({}); {}", error.message(), syntax_advice(text, file)));
    if (!value.is_object()) throw BadInput("the line is not a JSON object; " + syntax_advice(text, file));
    auto& line = value.get_object();
    const auto written = written_members(text);
    const auto take_text = [&](const char* name) {
        auto member = line[name].is_number() ? std::string(written.at(name)) : string_at(line, name);
        line.erase(name);
        return member;
    };
    auto match = take_text("match");
    if (match.empty()) throw BadInput("\"match\" is required, and must be a number or a string that is not empty");
    const auto take_time = [&](const char* name, std::string_view meaning) {
        const auto time = take_text(name);
        if (time.empty())
            throw BadInput(
                fmt::format("\"{}\" is required, and must be {}, as in {}", name, meaning, sample_export_line));
        return parse_export_time(name, time);
    };
    listed.lines.push_back({std::move(match), take_time("time", "when the service executed the operation")});
    const auto exported_ms = take_time("exported", "when the query ran");
    // With a wrong time zone, the export would seem to cover requests that followed it.
    if (exported_ms > modified_ms + core::max_line_lead_ms)
        throw BadInput(fmt::format("\"exported\" is {} s later than the file was written; check the clocks, and {}",
                                   (exported_ms - modified_ms) / 1000, exported_advice));
    listed.exported_ms = std::min(listed.exported_ms, exported_ms);
    if (written.contains("json")) convert_json_body(line, written.at("json"));
    validate_resolution(listed.responses.emplace_back(json::serialize(line)));
}

}  // namespace

ServiceExport read_service_export(const std::string& path) {
    const auto contents = base::read_text_file(path);
    if (!contents) throw BadInput(fmt::format("cannot read file '{}': {}", path, contents.error().message));
    struct stat file{};  // After a failure, every line is refused.
    ::stat(path.c_str(), &file);
    const std::int64_t modified_ms = file.st_mtim.tv_sec * 1000 + file.st_mtim.tv_nsec / 1'000'000;
    ServiceExport listed;
    std::string_view rest = *contents;
    for (std::size_t number = 1; !rest.empty(); ++number) {
        const auto text = base::take_until(rest, '\n');
        if (text.find_first_not_of(" \t\r") == std::string_view::npos) continue;
        try {
            add_export_line(listed, text, *contents, modified_ms);
            listed.numbers.push_back(number);
        } catch (const BadInput& error) {
            throw BadInput(
                fmt::format("nothing was changed, because line {} of '{}' is invalid: {}", number, path, error.what()));
        }
    }
    return listed;
}

}  // namespace oncegate::cli
