#include "config/units.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <span>

#include "base/text/ascii.hpp"

namespace oncegate::config {

namespace {

struct Unit {
    std::string_view name;
    std::uint64_t factor;
    /// The smallest quantity that is formatted in this unit. For example, it is 4 for days, so 3 days prints as "72h".
    std::uint64_t min_count = 1;
};

constexpr std::array<Unit, 5> duration_units{
    {{"d", 86'400'000, 4}, {"h", 3'600'000}, {"m", 60'000, 2}, {"s", 1'000}, {"ms", 1}}};
constexpr std::array<Unit, 5> size_units{
    {{"TiB", 1ULL << 40}, {"GiB", 1ULL << 30}, {"MiB", 1ULL << 20}, {"KiB", 1ULL << 10}, {"B", 1}}};

constexpr std::uint64_t max_duration_ms = 100ULL * 365 * 86'400'000;

bool all_digits(std::string_view text) { return !text.empty() && std::ranges::all_of(text, base::is_digit); }

std::optional<std::uint64_t> to_number(std::string_view digits) { return base::parse_integer<std::uint64_t>(digits); }

/// Parses an integer followed by a unit, such as "5s" or "64KiB", and returns the value in milliseconds or bytes.
/// Returns nullopt if `text` is malformed or the value exceeds `max`.
std::optional<std::uint64_t> parse_with_unit(std::string_view text, std::span<const Unit> units, std::uint64_t max) {
    const auto number = to_number(base::take_while(text, base::is_digit));
    const auto unit = std::ranges::find(units, text, &Unit::name);
    if (unit == units.end() || !number || *number > max / unit->factor) return std::nullopt;
    return *number * unit->factor;
}

std::string format_with_unit(std::uint64_t value, std::span<const Unit> units) {
    for (const auto& unit : units) {
        if (value % unit.factor == 0 && value / unit.factor >= unit.min_count)
            return std::to_string(value / unit.factor) + std::string(unit.name);
    }
    return std::to_string(value);
}

}  // namespace

Result<milliseconds, Error> parse_duration(std::string_view text) {
    if (const auto ms = parse_with_unit(text, duration_units, max_duration_ms))
        return milliseconds(static_cast<std::int64_t>(*ms));
    if (all_digits(text)) {
        return Error{fmt::format("{} has no unit; use {}s for seconds (units: ms, s, m, h, d)", text, text)};
    }
    return Error{fmt::format(
        "'{}' is not a valid duration; use an integer and a unit, such as 200ms, 30s, 5m, 24h or 15d", text)};
}

std::string duration_text(milliseconds duration) {
    if (duration.count() == 0) return "0s";
    return format_with_unit(static_cast<std::uint64_t>(duration.count()), duration_units);
}

Result<std::uint64_t, Error> parse_size(std::string_view text) {
    if (text == "0") return std::uint64_t{0};
    if (const auto bytes = parse_with_unit(text, size_units, 1ULL << 50)) return *bytes;
    if (all_digits(text)) {
        return Error{fmt::format("{} has no unit; use {}B for bytes (units: B, KiB, MiB, GiB, TiB)", text, text)};
    }
    return Error{
        fmt::format("'{}' is not a valid size; use an integer and a unit, such as 512B, 64KiB, 10MiB or 2GiB", text)};
}

std::string size_text(std::uint64_t bytes) { return bytes == 0 ? "0" : format_with_unit(bytes, size_units); }

Result<std::uint64_t, Error> parse_integer(std::string_view text) {
    if (all_digits(text) && text.size() > 1 && text.front() == '0') {
        return Error{fmt::format("'{}' must not have a leading zero", text)};
    }
    const auto number = to_number(text);
    if (!number) return Error{fmt::format("'{}' is not a valid integer", text)};
    return *number;
}

Result<void, Error> add_statuses(core::StatusSet& set, std::string_view text) {
    std::uint64_t first = 0;
    std::uint64_t last = 0;
    const auto dash = text.find('-');
    if (text.size() == 3 && base::is_digit(text[0]) && text.substr(1) == "xx") {
        first = static_cast<std::uint64_t>(text[0] - '0') * 100;
        last = first + 99;
    } else if (dash != std::string_view::npos) {
        first = to_number(text.substr(0, dash)).value_or(0);
        last = to_number(text.substr(dash + 1)).value_or(0);
    } else {
        first = last = to_number(text).value_or(0);
    }
    if (first >= 100 && first < 200 && last < 600) {
        return Error{fmt::format(
            "'{}' is not a final status code; 1xx responses are always forwarded and never recorded", text)};
    }
    if (first < 200 || last > 599 || first > last) {
        return Error{
            fmt::format("'{}' is not a valid status code; use a code between 200 and 599, a range such as 500-599, or "
                        "a class such as 5xx",
                        text)};
    }
    set.add(static_cast<int>(first), static_cast<int>(last));
    return {};
}

}  // namespace oncegate::config
