#include "config/yaml/readers.hpp"

#include <algorithm>
#include <charconv>
#include <functional>
#include <system_error>

#include "base/text/ascii.hpp"
#include "base/text/file.hpp"
#include "config/addresses.hpp"
#include "core/policy/error_template.hpp"

namespace oncegate::config {

namespace {

/// Reads a scalar that must be unquoted. In YAML, `"5"` is a string and `5` is a number.
std::optional<std::string> plain_text(const Node& node, Diagnostics& errors, const char* expected) {
    auto input = text(node, errors);
    if (input && node.style == Node::Style::quoted) {
        return errors.reject(node, "expected {}, not a quoted string; remove the quotes", expected);
    }
    return input;
}

template <class T, class Text>
std::optional<T> check_range(const Node& node, Diagnostics& errors, std::optional<T> value, Text to_text) {
    const T min(node.type->min);
    const T max(node.type->max);
    if (!value || (*value >= min && *value <= max)) return value;
    return errors.reject(node, "must be between {} and {}, not {}", to_text(min), to_text(max), to_text(*value));
}

/// Redacts a URL that was given in place of a file name, as in `url_file: postgresql://user:password@host`.
std::string printable_path(const std::string& path) { return path.contains("://") ? redact_url(path) : path; }

}  // namespace

std::optional<std::string> text(const Node& node, Diagnostics& errors) {
    switch (node.kind) {
        case Node::Kind::scalar: return node.text;
        case Node::Kind::blank: errors.add(node, "has no value"); break;
        case Node::Kind::list: errors.add(node, "expected a single value, not a list"); break;
        case Node::Kind::mapping:
            errors.add(node,
                       "expected a single value, not a mapping; YAML treats a colon followed by a space as a mapping");
            break;
    }
    return std::nullopt;
}

std::optional<std::string> name(const Node& node, Diagnostics& errors) {
    auto input = text(node, errors);
    if (!input) return std::nullopt;
    if (!input->empty() && std::ranges::none_of(*input, base::is_control)) return input;
    return errors.reject(node, "{}", input->empty() ? "must not be empty" : "must not contain control characters");
}

std::optional<bool> flag(const Node& node, Diagnostics& errors) {
    const auto input = plain_text(node, errors, "true or false");
    if (!input) return std::nullopt;
    if (*input == "true") return true;
    if (*input == "false") return false;
    return errors.reject(node, "must be true or false, not '{}'", *input);
}

std::optional<double> fraction(const Node& node, Diagnostics& errors) {
    const auto input = plain_text(node, errors, "a number");
    if (!input) return std::nullopt;
    double value = -1;
    const auto [end, error] = std::from_chars(input->data(), input->data() + input->size(), value);
    if (error == std::errc{} && end == input->data() + input->size() && value >= 0 && value <= 1) return value;
    return errors.reject(node, "must be a number between 0 and 1, not '{}'", *input);
}

std::vector<const Node*> list_items(const Node& node, Diagnostics& errors, std::string_view if_empty) {
    if (node.kind != Node::Kind::list && node.type->shape == ValueType::Shape::single_or_list) return {&node};
    if (node.kind == Node::Kind::list && node.items.empty() && !if_empty.empty()) errors.add(node, if_empty);
    std::vector<const Node*> items;
    if (node.kind != Node::Kind::list) errors.add(node, "expected a list, such as [a, b]");
    for (const auto& item : node.items) {
        if (item.kind == Node::Kind::blank) {
            errors.add(item, "has no value");
        } else {
            items.push_back(&item);
        }
    }
    return items;
}

std::vector<std::string> text_list(const Node& node, Diagnostics& errors, TextReader read) {
    const bool may_be_empty = node.type->shape == ValueType::Shape::list;
    std::vector<std::string> values;
    for (const Node* item : list_items(node, errors, may_be_empty ? "" : "must not be an empty list")) {
        if (auto value = read(*item, errors)) values.push_back(std::move(*value));
    }
    return values;
}

std::optional<std::string> field_name(const Node& node, Diagnostics& errors) {
    auto input = text(node, errors);
    if (!input || base::is_token(*input)) return input;
    return errors.reject(node, "'{}' is not a valid header name", *input);
}

std::optional<std::string> media_type(const Node& node, Diagnostics& errors) {
    auto input = text(node, errors);
    if (!input) return std::nullopt;
    const auto valid = core::validate_media_type(*input);
    if (valid) return input;
    return errors.reject(node, "'{}' {}", *input, valid.error().message);
}

std::optional<std::string> http_url(const Node& node, Diagnostics& errors) {
    auto input = text(node, errors);
    if (input && input->contains('#')) {
        return errors.reject(node,
                             "'{}' must not contain a fragment because the problem type is appended as the fragment",
                             redact_url(*input));
    }
    if (!input || is_http_url(*input)) return input;
    return errors.reject(node, "'{}' is not a valid http:// or https:// URL", redact_url(*input));
}

std::optional<std::string> json_pointer(const Node& node, Diagnostics& errors) {
    auto input = text(node, errors);
    if (!input || is_json_pointer(*input)) return input;
    return errors.reject(
        node, "'{}' is not a valid JSON pointer; start it with '/', and escape '~' as ~0 and '/' as ~1 in member names",
        *input);
}

std::optional<std::uint64_t> read_integer(const Node& node, Diagnostics& errors) {
    const auto input = plain_text(node, errors, "a number");
    if (!input) return std::nullopt;
    if (input->starts_with('-') && parse_integer(input->substr(1))) {
        return errors.reject(node, "must be between {} and {}, not {}", node.type->min, node.type->max, *input);
    }
    return check_range(node, errors, parse_scalar(node, errors, parse_integer), std::identity());
}

std::optional<milliseconds> read_duration(const Node& node, Diagnostics& errors) {
    return check_range(node, errors, parse_scalar(node, errors, parse_duration), duration_text);
}

std::optional<std::uint64_t> read_size(const Node& node, Diagnostics& errors) {
    return check_range(node, errors, parse_scalar(node, errors, parse_size), size_text);
}

std::optional<std::size_t> read_keyword(const Node& node, Diagnostics& errors) {
    const auto keywords = node.type->keyword_list();
    if (!text(node, errors)) return std::nullopt;
    if (const auto found = std::ranges::find(keywords, node.text); found != keywords.end())
        return found - keywords.begin();
    return errors.reject(node, "unknown value '{}'{}", node.text, name_hint(node.text, keywords));
}

std::optional<std::string> readable_file(const Node& node, Diagnostics& errors) {
    auto path = name(node, errors);
    if (!path) return std::nullopt;
    const auto file = base::open_file(*path);
    if (!file) return errors.reject(node, "cannot read file '{}': {}", printable_path(*path), file.error().message);
    return path;
}

std::optional<std::string> read_secret(const Node& node, Diagnostics& errors) {
    const auto path = name(node, errors);
    if (!path) return std::nullopt;
    auto secret = base::read_value_file(*path);
    if (!secret) return errors.reject(node, "cannot read file '{}': {}", printable_path(*path), secret.error().message);
    if (secret->empty()) return errors.reject(node, "file '{}' is empty", *path);
    return *secret;
}

std::optional<http::PathPattern> read_path(const Node& node, Diagnostics& errors) {
    if (!text(node, errors)) return std::nullopt;
    auto pattern = http::PathPattern::parse(node.text);
    if (pattern) return std::move(*pattern);
    return errors.reject(node, "'{}' is not a valid path pattern: {}", node.text, pattern.error().message);
}

}  // namespace oncegate::config
