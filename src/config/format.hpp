#pragma once
// Formats values as YAML for `explain`, the policy page and error messages.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <concepts>
#include <string>
#include <string_view>
#include <vector>

#include "core/policy/policy.hpp"

namespace oncegate::config {

/// Quotes the text unless it is a valid plain scalar inside a flow collection.
std::string yaml_text(std::string_view text);
std::string yaml_text(std::integral auto value) { return fmt::format("{}", value); }
std::string yaml_text(const core::StatusSet& statuses);

/// Formats `key.from`, such as `header:Idempotency-Key` or `{any: [header:a, {all: [header:b, header:c]}]}`.
std::string yaml_text(const std::vector<std::vector<core::KeyLocation>>& from);
std::string yaml_text(const core::KeyLocation& location);

/// Returns the unquoted name of a part, such as `header:Content-Type?`.
std::string part_name(const core::ScopePart& part);
std::string part_name(const core::FingerprintPart& part);
inline std::string yaml_text(const core::ScopePart& part) { return yaml_text(part_name(part)); }
inline std::string yaml_text(const core::FingerprintPart& part) { return yaml_text(part_name(part)); }

/// Formats each item with `format` and separates the results with commas.
template <class Items, class Format>
std::string comma_separated(const Items& items, Format format) {
    std::vector<std::string> texts;
    for (const auto& item : items) texts.push_back(format(item));
    return fmt::format("{}", fmt::join(texts, ", "));
}

template <class T>
std::string yaml_text(const std::vector<T>& items) {
    return fmt::format("[{}]", comma_separated(items, [](const T& item) { return yaml_text(item); }));
}

}  // namespace oncegate::config
