#include "config/yaml/readers.hpp"

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iterator>
#include <system_error>

#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/units.hpp"
#include "core/policy/error_template.hpp"

namespace oncegate::config {

namespace {

/// The text of a scalar that must be plain: `"5"` is text where 5 is a number.
std::optional<std::string> plain_text(const Node& node, Diagnostics& errors, const char* expected) {
    auto written = text(node, errors);
    if (written && node.style == Node::Style::quoted) {
        return errors.reject(node, "a quoted text where {} is expected; write it without quotes", expected);
    }
    return written;
}

template <class T, class Text>
std::optional<T> within_limits(const Node& node, Diagnostics& errors, std::optional<T> value, T min, T max,
                               Text as_text) {
    if (!value || (*value >= min && *value <= max)) return value;
    return errors.reject(node, "must be from {} to {}, not {}", as_text(min), as_text(max), as_text(*value));
}

Result<std::ifstream, Error> open_file(const std::string& path) {
    std::error_code ignored;
    if (std::filesystem::is_directory(path, ignored)) return Error{std::generic_category().message(EISDIR)};
    errno = 0;
    std::ifstream file(path, std::ios::binary);
    if (!file) return Error{errno == 0 ? "it does not open" : std::generic_category().message(errno)};
    return file;
}

}  // namespace

std::optional<std::string> text(const Node& node, Diagnostics& errors) {
    switch (node.kind) {
        case Node::Kind::scalar: return node.text;
        case Node::Kind::blank: errors.add(node, "has no value"); break;
        case Node::Kind::list: errors.add(node, "a single value is expected here, not a list"); break;
        case Node::Kind::mapping: errors.add(node, "a single value is expected here, not a mapping"); break;
    }
    return std::nullopt;
}

std::optional<std::string> name(const Node& node, Diagnostics& errors) {
    auto written = text(node, errors);
    if (!written) return std::nullopt;
    const bool printable = std::ranges::all_of(*written, [](char c) {
        const auto byte = static_cast<unsigned char>(c);
        return byte >= 0x20 && byte != 0x7f;
    });
    if (!written->empty() && printable) return written;
    return errors.reject(node, "{}", written->empty() ? "must not be empty" : "must not hold control characters");
}

std::optional<bool> flag(const Node& node, Diagnostics& errors) {
    const auto written = plain_text(node, errors, "true or false");
    if (!written) return std::nullopt;
    if (*written == "true") return true;
    if (*written == "false") return false;
    return errors.reject(node, "must be true or false, not '{}'", *written);
}

std::optional<double> fraction(const Node& node, Diagnostics& errors) {
    const auto written = plain_text(node, errors, "a number");
    if (!written) return std::nullopt;
    double value = -1;
    const auto [end, error] = std::from_chars(written->data(), written->data() + written->size(), value);
    if (error == std::errc{} && end == written->data() + written->size() && value >= 0 && value <= 1) return value;
    return errors.reject(node, "must be a number from 0 to 1, not '{}'", *written);
}

std::vector<const Node*> items_of(const Node& node, Diagnostics& errors, std::string_view if_empty) {
    if (node.kind == Node::Kind::list && node.items.empty() && !if_empty.empty()) errors.add(node, if_empty);
    std::vector<const Node*> items;
    if (node.kind != Node::Kind::list) errors.add(node, "a list is expected here, such as [a, b]");
    for (const auto& item : node.items) {
        if (item.kind == Node::Kind::blank) {
            errors.add(item, "has no value");
        } else {
            items.push_back(&item);
        }
    }
    return items;
}

std::vector<const Node*> one_or_more(const Node& node, Diagnostics& errors, std::string_view if_empty) {
    return node.kind == Node::Kind::list ? items_of(node, errors, if_empty) : std::vector{&node};
}

core::StatusSet status_set(const std::vector<const Node*>& items, Diagnostics& errors) {
    core::StatusSet set;
    for (const Node* item : items) {
        if (!text(*item, errors)) continue;
        if (const auto added = add_statuses(set, item->text); !added) errors.add(*item, added.error().message);
    }
    return set;
}

std::optional<std::string> field_name(const Node& node, Diagnostics& errors) {
    auto written = text(node, errors);
    if (!written || base::is_token(*written)) return written;
    return errors.reject(node, "'{}' is not a header name", *written);
}

std::optional<std::vector<std::string>> field_names(const Node& node, Diagnostics& errors) {
    std::vector<std::string> names;
    for (const Node* item : items_of(node, errors)) {
        if (auto one = field_name(*item, errors)) names.push_back(std::move(*one));
    }
    return names;
}

std::optional<std::string> media_type(const Node& node, Diagnostics& errors) {
    auto written = text(node, errors);
    if (!written) return std::nullopt;
    const auto valid = core::validate_media_type(*written);
    if (valid) return written;
    return errors.reject(node, "'{}' {}", *written, valid.error().message);
}

std::optional<std::string> http_url(const Node& node, Diagnostics& errors) {
    auto written = text(node, errors);
    if (written && written->find('#') != std::string::npos) {
        return errors.reject(node, "'{}' has a fragment; the problem's own is added to it", *written);
    }
    if (!written || is_http_url(*written)) return written;
    return errors.reject(node, "'{}' is not an http:// or https:// URL", *written);
}

std::optional<std::string> json_pointer(const Node& node, Diagnostics& errors) {
    auto written = text(node, errors);
    if (!written || is_json_pointer(*written)) return written;
    return errors.reject(node, "'{}' is not a JSON pointer; it begins with '/', and '~' is written ~0, '/' ~1",
                         *written);
}

std::optional<std::uint64_t> Integer::operator()(const Node& node, Diagnostics& errors) const {
    const auto written = plain_text(node, errors, "a number");
    if (!written) return std::nullopt;
    if (written->starts_with('-') && parse_integer(written->substr(1))) {
        return errors.reject(node, "must be from {} to {}, not {}", min, max, *written);
    }
    return within_limits(node, errors, parse_scalar(node, errors, parse_integer), min, max, std::identity());
}

std::optional<milliseconds> Duration::operator()(const Node& node, Diagnostics& errors) const {
    return within_limits(node, errors, parse_scalar(node, errors, parse_duration), min, max, format);
}

std::optional<std::uint64_t> Size::operator()(const Node& node, Diagnostics& errors) const {
    return within_limits(node, errors, parse_scalar(node, errors, parse_size), min, max, format);
}

Result<std::string, Error> read_file(const std::string& path) {
    auto file = open_file(path);
    if (!file) return file.error();
    return {boost::system::in_place_value, std::string(std::istreambuf_iterator<char>(*file), {})};
}

std::optional<std::string> readable_file(const Node& node, Diagnostics& errors) {
    auto path = name(node, errors);
    if (!path) return std::nullopt;
    const auto file = open_file(*path);
    if (!file) return errors.reject(node, "the file '{}' cannot be read: {}", *path, file.error().message);
    return path;
}

std::optional<std::string> read_secret(const Node& node, Diagnostics& errors) {
    const auto path = name(node, errors);
    if (!path) return std::nullopt;
    auto secret = read_file(*path);
    if (!secret) return errors.reject(node, "the file '{}' cannot be read: {}", *path, secret.error().message);
    secret->erase(secret->find_last_not_of("\r\n") + 1);
    if (secret->empty()) return errors.reject(node, "the file '{}' is empty", *path);
    return *secret;
}

}  // namespace oncegate::config
