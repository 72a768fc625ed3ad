#include "http/message.hpp"

#include "http/status.hpp"

namespace oncegate::http {

void Fields::add(std::string_view name, std::string_view value) {
    const auto offset = static_cast<std::uint32_t>(text_.size());
    text_.append(name).append(value);
    const auto name_bytes = static_cast<std::uint32_t>(name.size());
    name_bits_ |= name_bit(name);
    lines_.push_back({offset, name_bytes, static_cast<std::uint32_t>(value.size())});
}

void Fields::set(std::string_view name, std::string_view value) {
    remove(name);
    add(name, value);
}

std::size_t Fields::remove(std::string_view name) {
    if (!may_contain(name)) return 0;
    return remove_if([&](const FieldView& line) { return base::iequals(line.name, name); });
}

std::optional<std::string_view> Fields::search(std::string_view name) const {
    for (const auto& line : lines_) {
        const auto field = view(line);
        if (base::iequals(field.name, name)) return field.value;
    }
    return std::nullopt;
}

std::size_t Fields::count(std::string_view name) const {
    if (!may_contain(name)) return 0;
    std::size_t matches = 0;
    for (const auto& line : lines_) matches += base::iequals(view(line).name, name) ? 1U : 0U;
    return matches;
}

std::optional<std::string> Fields::combined(std::string_view name) const {
    std::optional<std::string> joined;
    if (!may_contain(name)) return joined;
    for (const auto& line : lines_) {
        const auto field = view(line);
        if (!base::iequals(field.name, name)) continue;
        if (joined) {
            joined->append(", ").append(field.value);
        } else {
            joined.emplace(field.value);
        }
    }
    return joined;
}

bool operator==(const Fields& a, const Fields& b) { return std::equal(a.begin(), a.end(), b.begin(), b.end()); }

ResponseHead response_head(int status, Fields fields) {
    return {HttpVersion::http11, status, std::string(reason_phrase(status)), std::move(fields)};
}

}  // namespace oncegate::http
