#include "config/schema/json_schema.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <vector>

#include "base/text/ascii.hpp"
#include "config/schema/definition.hpp"
#include "config/units.hpp"
#include "config/yaml/parser.hpp"
#include "core/policy/error_template.hpp"

namespace oncegate::config {

namespace json_output {
namespace {

namespace json = boost::json;

using Scalar = ValueType::Scalar;
using Shape = ValueType::Shape;
/// Alternative schemas for one value.
using Forms = std::vector<json::object>;

/// Returns true if YAML reads the unquoted `text` as a boolean or a number.
bool is_literal(std::string_view text) {
    const auto is_numeric = [](char c) { return base::is_digit(c) || c == '.'; };
    return text == "true" || text == "false" || (!text.empty() && std::ranges::all_of(text, is_numeric));
}

json::value scalar(std::string_view text) { return is_literal(text) ? json::parse(text) : json::value(text); }

json::object of_type(std::string_view type) { return {{"type", type}}; }

json::object matching(std::string_view pattern) {
    return {{"type", "string"}, {"pattern", fmt::format("^({})$", pattern)}};
}

json::object in_range(std::string_view type, std::uint64_t min, std::uint64_t max) {
    return {{"type", type}, {"minimum", min}, {"maximum", max}};
}

json::object any_of(const Forms& forms) {
    if (forms.size() == 1) return forms.front();
    return {{"anyOf", json::array(forms.begin(), forms.end())}};
}

json::object variable() { return {{"$ref", "#/definitions/variable"}}; }

Forms scalar_forms(const ValueType& type) {
    constexpr std::string_view duration = "[0-9]+(ms|s|m|h|d)";
    constexpr std::string_view status = "[2-5](xx|[0-9]{2}(-[2-5][0-9]{2})?)";
    switch (type.scalar) {
        case Scalar::none:
        case Scalar::keyword: break;
        // The loader reads any scalar as text, as in `X-Api-Version: 2`.
        case Scalar::text: return {json::object{{"type", json::array{"string", "number", "boolean"}}}};
        case Scalar::boolean: return {of_type("boolean")};
        case Scalar::integer: return {in_range("integer", type.min, type.max)};
        case Scalar::fraction: return {in_range("number", 0, 1)};
        case Scalar::duration: return {matching(duration)};
        case Scalar::duration_range: return {matching(fmt::format("{0}\\.\\.{0}", duration))};
        case Scalar::size:
            if (type.min > 0) return {matching("[0-9]+([KMGT]i)?B")};
            return {matching("0|[0-9]+([KMGT]i)?B"), json::object{{"const", 0}}};
        case Scalar::status:
            return {matching(fmt::format("((add|remove) )?{}", status)), in_range("integer", 200, 599)};
        case Scalar::free_status:
            return {matching(fmt::format("((add|remove) )?{}\\??", status)), in_range("integer", 200, 599)};
    }
    return {};
}

void add_keyword_forms(const ValueType& type, Forms& forms) {
    json::array values;
    json::array examples;
    std::vector<std::string> patterns;
    for (const auto& keyword : type.keyword_list()) {
        if (keyword.contains(':')) {
            patterns.push_back(keyword.substr(0, keyword.find_last_of(":/") + 1) + ".*");
            examples.emplace_back(keyword);
            continue;
        }
        values.push_back(scalar(keyword));
        if (type.scalar == Scalar::keyword && is_literal(keyword)) patterns.push_back(keyword);
    }
    if (!values.empty()) forms.emplace_back()["enum"] = values;
    if (!patterns.empty()) forms.push_back(matching(fmt::format("{}", fmt::join(patterns, "|"))));
    if (!examples.empty()) forms.back()["examples"] = examples;
}

json::object setting_schema(const Definition& setting);

json::object mapping_form(const ValueType& type) {
    json::object properties;
    json::array keys;
    for (const auto* field : type.fields()) {
        properties[field->key] = setting_schema(*field);
        if (field->if_absent.kind == Default::Kind::required) keys.emplace_back(field->key);
    }
    json::object form{{"type", "object"}, {"additionalProperties", false}, {"properties", std::move(properties)}};
    if (!keys.empty()) form["required"] = keys;
    return form;
}

/// Returns the forms of a single value, or of one item of a collection.
Forms item_forms(const ValueType& type) {
    auto forms = scalar_forms(type);
    add_keyword_forms(type, forms);
    if (!forms.empty() && type.scalar != Scalar::text) forms.push_back(variable());
    if (!type.fields().empty()) forms.push_back(mapping_form(type));
    return forms;
}

json::object by_problem_type_form(const ValueType& type) {
    json::array names;
    for (const auto kind : core::all_problem_kinds()) {
        if (core::has_route(kind)) names.emplace_back(core::fragment(kind));
    }
    return {{"type", "object"},
            {"propertyNames", json::object{{"enum", names}}},
            {"additionalProperties", mapping_form(type)}};
}

Forms setting_forms(const ValueType& type) {
    Forms forms;
    switch (type.shape) {
        case Shape::single: forms = item_forms(type); break;
        case Shape::single_or_list: forms = item_forms(type); [[fallthrough]];
        case Shape::list: forms.emplace_back(of_type("array"))["items"] = any_of(item_forms(type)); break;
        case Shape::list_or_by_name:
            forms.emplace_back(of_type("array"))["items"] = any_of(item_forms(type));
            [[fallthrough]];
        case Shape::by_name:
            forms.emplace_back(of_type("object"))["additionalProperties"] = any_of(item_forms(type));
            break;
        case Shape::by_problem_type:
            add_keyword_forms(type, forms);
            forms.push_back(variable());
            forms.push_back(by_problem_type_form(type));
            break;
    }
    if (!type.is_nullable) return forms;
    forms.push_back(of_type("null"));
    // An empty variable leaves a setting blank, even if the setting is otherwise a mapping.
    if (type.scalar == Scalar::none) forms.push_back(variable());
    return forms;
}

/// Returns the default in YAML. A list of one item is written as that item if the setting allows it.
std::string default_text(const Definition& setting) {
    const auto yaml = setting.if_absent.value(setting);
    const bool is_single = setting.type.shape == Shape::single_or_list && !yaml.contains(',') && yaml != "[]";
    return is_single && yaml.starts_with('[') ? yaml.substr(1, yaml.size() - 2) : yaml;
}

json::value default_value(const Definition& setting) {
    const auto convert = [&](const Node& node) {
        return setting.type.scalar == Scalar::text ? json::value(node.text) : scalar(node.text);
    };
    Diagnostics errors;
    const auto node = parse_yaml_data(default_text(setting), errors).value();
    if (node.kind != Node::Kind::list) return convert(node);
    json::array items;
    for (const auto& item : node.items) items.push_back(convert(item));
    return items;
}

/// Returns the range of `type`, as in "1ms–24h", or else its keywords, as in "`a`, `b` or `c`".
std::string allowed_values(const ValueType& type) {
    if (type.scalar == Scalar::integer) return fmt::format("{}–{}", type.min, type.max);
    if (type.scalar == Scalar::size) return size_text(type.min) + "–" + size_text(type.max);
    if (type.max > 0) return duration_text(milliseconds(type.min)) + "–" + duration_text(milliseconds(type.max));
    const auto keywords = type.keyword_list();
    std::string text;
    for (std::size_t i = 0; i < keywords.size(); ++i) {
        if (i > 0) text += i + 1 == keywords.size() ? " or " : ", ";
        text += "`" + keywords[i] + "`";
    }
    return text;
}

std::string default_sentence(const Definition& setting) {
    const auto& if_absent = setting.if_absent;
    if (if_absent.kind == Default::Kind::value) return fmt::format("**Default:** `{}`.", default_text(setting));
    if (if_absent.kind == Default::Kind::described) return fmt::format("**Default:** {}.", if_absent.text);
    return "**Required.**";
}

/// `markdownDescription` is an extension that editors display. tests/deploy/reference.py copies it into the reference.
json::object setting_schema(const Definition& setting) {
    const auto type = boost::replace_all_copy(std::string(setting.type.label), "{}", allowed_values(setting.type));
    auto schema = any_of(setting_forms(setting.type));
    schema["description"] = setting.summary;
    schema["markdownDescription"] =
        fmt::format("**Type:** {}. {}\n\n{}", type, default_sentence(setting), setting.summary);
    if (setting.if_absent.kind == Default::Kind::value) schema["default"] = default_value(setting);
    return schema;
}

json::object document() {
    json::object schema{{"$schema", "http://json-schema.org/draft-07/schema#"}, {"title", "Oncegate configuration"}};
    // `$${` is an escape sequence, not a reference.
    schema["definitions"].emplace_object()["variable"] =
        matching(R"((.*[^$])?\$\{[A-Za-z_][A-Za-z0-9_]*(:-[^}]*)?\}.*)");
    for (const auto& member : mapping_form(configuration_type())) schema.insert(member);
    return schema;
}

}  // namespace
}  // namespace json_output

std::string json_schema() { return boost::json::serialize(json_output::document()); }

}  // namespace oncegate::config
