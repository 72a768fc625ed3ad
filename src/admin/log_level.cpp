#include "admin/log_level.hpp"

#include <algorithm>
#include <array>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <string>
#include <utility>

#include "config/units.hpp"

namespace oncegate::admin {

namespace {

namespace json = boost::json;
using Level = config::Log::Level;
using std::chrono::milliseconds;
using std::chrono::steady_clock;

constexpr std::chrono::minutes usual_time{10};
constexpr std::chrono::hours longest_time{24};
constexpr std::array<std::pair<std::string_view, Level>, 4> levels{
    {{"debug", Level::debug}, {"info", Level::info}, {"warning", Level::warning}, {"error", Level::error}}};

std::string_view name_of(Level level) { return levels[static_cast<std::size_t>(level)].first; }

/// Each of these gives what is wrong; empty: nothing.
std::string read_level(std::string_view text, telemetry::Attention& attention) {
    const auto* const found =
        std::find_if(levels.begin(), levels.end(), [&](const auto& level) { return level.first == text; });
    if (found == levels.end()) return "level is one of debug, info, warning and error.";
    attention.level = found->second;
    return {};
}

std::string read_route(std::string_view text, const config::Config& config, telemetry::Attention& attention) {
    const auto named = [&](const config::Route& route) { return route.name == text; };
    if (std::none_of(config.routes.begin(), config.routes.end(), named)) return "There is no route of that name.";
    attention.route = text;
    return {};
}

std::string read_time(std::string_view text, telemetry::Attention& attention) {
    const auto time = config::parse_duration(text);
    if (!time) return std::string("for: ").append(time.error().message);
    if (*time <= milliseconds(0) || *time > longest_time) return "for is from 1ms to 24h.";
    attention.until = steady_clock::now() + *time;
    return {};
}

std::string read_member(std::string_view name, const json::value& value, const config::Config& config,
                        telemetry::Attention& attention) {
    if (value.is_null()) return {};
    if (!value.is_string()) return std::string(name).append(" is a text.");
    const std::string_view text(value.get_string().data(), value.get_string().size());
    if (name == "level") return read_level(text, attention);
    if (name == "route") return read_route(text, config, attention);
    if (name == "for") return read_time(text, attention);
    return std::string("'").append(name).append("' is not known: there are level, route and for.");
}

}  // namespace

Answer show_log(telemetry::Logger& log, const config::Config& config) {
    const auto now = log.attention();
    json::object shown{{"level", name_of(now.level.value_or(config.log.level))}, {"route", nullptr}, {"for", nullptr}};
    if (!now.route.empty()) shown["route"] = now.route;
    if (now.level || !now.route.empty()) {
        const auto left = std::chrono::ceil<std::chrono::seconds>(now.until - steady_clock::now());
        shown["for"] = std::to_string(std::max<std::int64_t>(left.count(), 1)).append("s");
    }
    return {200, "application/json", json::serialize(shown)};
}

Answer change_log(const json::value& wanted, telemetry::Logger& log, const config::Config& config) {
    if (!wanted.is_object()) return problem(400, "Send a JSON object.");
    telemetry::Attention attention;
    attention.until = steady_clock::now() + usual_time;
    for (const auto& [name, value] : wanted.get_object()) {
        const auto wrong = read_member({name.data(), name.size()}, value, config, attention);
        if (!wrong.empty()) return problem(400, wrong);
    }
    log.attend(std::move(attention));
    return show_log(log, config);
}

Task<Answer> show_log(const Call& call) { co_return show_log(call.services.log, *call.services.status.config()); }

Task<Answer> change_log(const Call& call) {
    boost::system::error_code malformed;
    const auto wanted = json::parse(json::string_view(call.body.data(), call.body.size()), malformed);
    if (malformed) co_return problem(400, "The body is not JSON.");
    co_return change_log(wanted, call.services.log, *call.services.status.config());
}

}  // namespace oncegate::admin
