#include "config/schema/json_schema.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <vector>

#include "base/text/ascii.hpp"
#include "config/schema/definition.hpp"
#include "config/units.hpp"
#include "config/yaml/parser.hpp"
#include "core/policy/error_template.hpp"

namespace oncegate::config {

namespace json_output {
namespace {

using Scalar = ValueType::Scalar;
using Shape = ValueType::Shape;
/// JSON texts: the items of an array, or the members of an object.
using Texts = std::vector<std::string>;

std::string replace_all(std::string text, std::string_view from, std::string_view to) {
    for (auto at = text.find(from); at != std::string::npos; at = text.find(from, at + to.size()))
        text.replace(at, from.size(), to);
    return text;
}

/// Formats text from the table, which is UTF-8 and has no control characters other than newlines.
std::string string(std::string_view text) {
    const auto escaped = replace_all(replace_all(std::string(text), "\\", "\\\\"), "\"", "\\\"");
    return '"' + replace_all(escaped, "\n", "\\n") + '"';
}

std::string member(std::string_view name, std::string_view json) { return fmt::format("{}: {}", string(name), json); }

std::string array(const Texts& items) { return fmt::format("[{}]", fmt::join(items, ", ")); }

std::string object(const Texts& members) {
    const auto lines = fmt::format("{}", fmt::join(members, ",\n"));
    if (lines.find('\n') == std::string::npos) return "{" + lines + "}";
    return "{\n  " + replace_all(lines, "\n", "\n  ") + "\n}";
}

/// Returns true if YAML reads the unquoted `text` as a boolean or a number.
bool is_literal(std::string_view text) {
    const auto is_numeric = [](char c) { return base::is_digit(c) || c == '.'; };
    return text == "true" || text == "false" || (!text.empty() && std::ranges::all_of(text, is_numeric));
}

std::string scalar(std::string_view text) { return is_literal(text) ? std::string(text) : string(text); }

Texts matching(std::string_view pattern) {
    return {member("type", string("string")), member("pattern", string(fmt::format("^({})$", pattern)))};
}

Texts in_range(std::string_view type, std::uint64_t min, std::uint64_t max) {
    return {member("type", string(type)), member("minimum", std::to_string(min)),
            member("maximum", std::to_string(max))};
}

/// Each alternative is the list of members of one schema. The result accepts a value that any of them accepts.
Texts any_of(const std::vector<Texts>& alternatives) {
    if (alternatives.size() == 1) return alternatives.front();
    Texts schemas;
    for (const auto& members : alternatives) schemas.push_back(object(members));
    return {member("anyOf", array(schemas))};
}

Texts variable() { return {member("$ref", string("#/definitions/variable"))}; }

std::vector<Texts> scalar_forms(const ValueType& type) {
    constexpr std::string_view duration = "[0-9]+(ms|s|m|h|d)";
    switch (type.scalar) {
        case Scalar::none:
        case Scalar::keyword: break;
        // The loader reads any scalar as text, as in `X-Api-Version: 2`.
        case Scalar::text: return {{member("type", R"(["string", "number", "boolean"])")}};
        case Scalar::boolean: return {{member("type", string("boolean"))}};
        case Scalar::integer: return {in_range("integer", type.min, type.max)};
        case Scalar::fraction: return {in_range("number", 0, 1)};
        case Scalar::duration: return {matching(duration)};
        case Scalar::duration_range: return {matching(fmt::format("{0}\\.\\.{0}", duration))};
        case Scalar::size:
            if (type.min > 0) return {matching("[0-9]+([KMGT]i)?B")};
            return {matching("0|[0-9]+([KMGT]i)?B"), Texts{member("const", "0")}};
        case Scalar::status: return {matching("[2-5](xx|[0-9]{2}(-[2-5][0-9]{2})?)"), in_range("integer", 200, 599)};
        case Scalar::date: return {matching("[0-9]{4}-[0-9]{2}-[0-9]{2}")};
    }
    return {};
}

void add_keyword_forms(const ValueType& type, std::vector<Texts>& forms) {
    Texts values;
    Texts patterns;
    Texts examples;
    for (const auto& keyword : type.keyword_list()) {
        if (keyword.find(':') != std::string::npos) {
            patterns.push_back(keyword.substr(0, keyword.find_last_of(":/") + 1) + ".*");
            examples.push_back(string(keyword));
            continue;
        }
        values.push_back(scalar(keyword));
        if (type.scalar == Scalar::keyword && is_literal(keyword)) patterns.push_back(keyword);
    }
    if (!values.empty()) forms.push_back(Texts{member("enum", array(values))});
    if (!patterns.empty()) forms.push_back(matching(fmt::format("{}", fmt::join(patterns, "|"))));
    if (!examples.empty()) forms.back().push_back(member("examples", array(examples)));
}

std::string setting_schema(const Definition& setting);

Texts mapping_form(const ValueType& type) {
    Texts properties;
    Texts required;
    for (const auto& field : type.fields()) {
        properties.push_back(member(field.key, setting_schema(field)));
        if (field.if_absent.kind == Default::Kind::required) required.push_back(string(field.key));
    }
    Texts members{member("type", string("object")), member("additionalProperties", "false"),
                  member("properties", object(properties))};
    if (!required.empty()) members.push_back(member("required", array(required)));
    return members;
}

/// Returns the forms of a single value, or of one item of a collection.
std::vector<Texts> item_forms(const ValueType& type) {
    auto forms = scalar_forms(type);
    add_keyword_forms(type, forms);
    if (!forms.empty() && type.scalar != Scalar::text) forms.push_back(variable());
    if (!type.fields().empty()) forms.push_back(mapping_form(type));
    return forms;
}

Texts list_form(const ValueType& type) {
    return {member("type", string("array")), member("items", object(any_of(item_forms(type))))};
}

Texts by_problem_type_form(const ValueType& type) {
    Texts names;
    for (const auto kind : core::all_problem_kinds()) {
        if (core::has_route(kind)) names.push_back(string(core::fragment(kind)));
    }
    return {member("type", string("object")), member("propertyNames", object({member("enum", array(names))})),
            member("additionalProperties", object(mapping_form(type)))};
}

std::vector<Texts> setting_forms(const ValueType& type) {
    std::vector<Texts> forms;
    switch (type.shape) {
        case Shape::single: forms = item_forms(type); break;
        case Shape::single_or_list: forms = item_forms(type); [[fallthrough]];
        case Shape::list: forms.push_back(list_form(type)); break;
        case Shape::by_name:
            forms.push_back(Texts{member("type", string("object")),
                                  member("additionalProperties", object(any_of(item_forms(type))))});
            break;
        case Shape::by_problem_type:
            add_keyword_forms(type, forms);
            forms.push_back(variable());
            forms.push_back(by_problem_type_form(type));
            break;
    }
    if (type.blank == ValueType::Blank::invalid) return forms;
    forms.push_back(Texts{member("type", string("null"))});
    // An empty variable leaves a setting blank, even if the setting is otherwise a mapping.
    if (type.scalar == Scalar::none) forms.push_back(variable());
    return forms;
}

std::string default_json(const Definition& setting) {
    const auto convert = [&](const Node& node) {
        return setting.type.scalar == Scalar::text ? string(node.text) : scalar(node.text);
    };
    Diagnostics errors;
    const auto node = parse_yaml(setting.if_absent.text, {}, errors).value();
    if (node.kind != Node::Kind::list) return convert(node);
    Texts items;
    for (const auto& item : node.items) items.push_back(convert(item));
    return array(items);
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

std::string default_sentence(const Default& if_absent) {
    if (if_absent.kind == Default::Kind::value) return fmt::format("**Default:** `{}`.", if_absent.text);
    if (if_absent.kind == Default::Kind::described) return fmt::format("**Default:** {}.", if_absent.text);
    return "**Required.**";
}

/// `markdownDescription` is an extension that editors display. tests/deploy/reference.py copies it into the reference.
std::string setting_schema(const Definition& setting) {
    const auto type = replace_all(std::string(setting.type.label), "{}", allowed_values(setting.type));
    const auto markdown =
        fmt::format("**Type:** {}. {}\n\n{}", type, default_sentence(setting.if_absent), setting.summary);
    Texts members{member("description", string(setting.summary)), member("markdownDescription", string(markdown))};
    if (setting.if_absent.kind == Default::Kind::value) members.push_back(member("default", default_json(setting)));
    for (auto& constraint : any_of(setting_forms(setting.type))) members.push_back(std::move(constraint));
    return object(members);
}

std::string document() {
    // `$${` is an escape sequence, not a reference.
    const auto reference = object(matching(R"((.*[^$])?\$\{[A-Za-z_][A-Za-z0-9_]*(:-[^}]*)?\}.*)"));
    Texts members{member("$schema", string("http://json-schema.org/draft-07/schema#")),
                  member("title", string("Oncegate configuration")),
                  member("definitions", object({member("variable", reference)}))};
    for (auto& constraint : mapping_form(configuration_type())) members.push_back(std::move(constraint));
    return object(members);
}

}  // namespace
}  // namespace json_output

std::string json_schema() { return json_output::document(); }

}  // namespace oncegate::config
