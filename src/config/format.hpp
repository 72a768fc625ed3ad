#pragma once
// Formats configuration values as YAML for `oncegate explain` and error messages.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <concepts>
#include <string>
#include <string_view>
#include <vector>

#include "core/policy/policy.hpp"

namespace oncegate::config {

/// Formats `text` as a YAML string. Adds quotes unless the text is safe to write unquoted inside [...] or {...}.
std::string yaml_text(std::string_view text);
std::string yaml_text(std::integral auto value) { return fmt::format("{}", value); }
std::string yaml_text(const core::StatusSet& statuses);

/// Formats `key.from`, such as `header:Idempotency-Key` or `{any: [header:a, {all: [header:b, header:c]}]}`.
std::string yaml_text(const std::vector<std::vector<core::KeyLocation>>& from);
std::string yaml_text(const core::KeyLocation& location);
/// Formats `record.labels`, such as `{order: json:/order_id}`.
std::string yaml_text(const std::vector<core::LabelRule>& labels);

/// Returns an entry of `scope` or `fingerprint.include` in configuration syntax, without YAML quotes. An example is
/// `header:Content-Type?`, where `?` marks the header as optional.
std::string part_name(const core::ScopePart& part);
std::string part_name(const core::FingerprintPart& part);
std::string part_name(const core::CredentialPart& part);
std::string part_name(const core::KeyLocation& location);
inline std::string yaml_text(const core::CredentialPart& part) { return yaml_text(part_name(part)); }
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
auto yaml_text(const std::vector<T>& items) -> decltype(yaml_text(items.front())) {
    return fmt::format("[{}]", comma_separated(items, [](const T& item) { return yaml_text(item); }));
}

}  // namespace oncegate::config
