#include "admin/log_level.hpp"

#include <algorithm>
#include <array>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <string>
#include <utility>

#include <fmt/format.h>
#include "base/result.hpp"
#include "config/units.hpp"

namespace oncegate::admin {

namespace {

namespace json = boost::json;
using std::chrono::steady_clock;

constexpr std::chrono::minutes default_duration{10};
constexpr std::chrono::hours max_duration{24};
constexpr std::array<std::string_view, 4> level_names{"debug", "info", "warning", "error"};  // indexed by Log::Level

Result<void, Error> read_member(std::string_view name, const json::value& value, const config::Config& config,
                                telemetry::LogOverride& setting) {
    if (value.is_null()) return {};
    if (!value.is_string()) return Error{fmt::format("{} is a text.", name)};
    const std::string_view text = value.get_string();
    if (name == "level") {
        const auto* const found = std::ranges::find(level_names, text);
        if (found == level_names.end()) return Error{"level is one of debug, info, warning and error."};
        setting.level = static_cast<config::Log::Level>(found - level_names.begin());
    } else if (name == "route") {
        if (std::ranges::count(config.routes, text, &config::Route::name) == 0)
            return Error{"There is no route of that name."};
        setting.route = text;
    } else if (name == "duration") {
        const auto duration = config::parse_duration(text);
        if (!duration) return Error{fmt::format("duration: {}", duration.error().message)};
        if (duration->count() <= 0 || *duration > max_duration) return Error{"duration is from 1ms to 24h."};
        setting.until = steady_clock::now() + *duration;
    } else {
        return Error{fmt::format("'{}' is not known: there are level, route and duration.", name)};
    }
    return {};
}

}  // namespace

Task<Response> show_log(const Request& request) {
    const auto now = request.services.log.current_override();
    const auto level = static_cast<std::size_t>(now.level.value_or(request.services.status.config()->log.level));
    json::object body{{"level", level_names[level]}, {"route", nullptr}, {"duration", nullptr}};
    if (!now.route.empty()) body["route"] = now.route;
    if (now.level || !now.route.empty()) {
        const auto left = std::chrono::ceil<std::chrono::seconds>(now.until - steady_clock::now());
        body["duration"] = fmt::format("{}s", std::max<std::int64_t>(left.count(), 1));
    }
    co_return json_response(body);
}

Task<Response> change_log(const Request& request) {
    boost::system::error_code malformed;
    const auto body = json::parse(request.body, malformed);
    if (malformed) co_return problem(400, "The body is not JSON.");
    if (!body.is_object()) co_return problem(400, "Send a JSON object.");
    telemetry::LogOverride setting;
    setting.until = steady_clock::now() + default_duration;
    for (const auto& [name, value] : body.get_object()) {
        if (const auto read = read_member(name, value, *request.services.status.config(), setting); !read)
            co_return problem(400, read.error().message);
    }
    request.services.log.set_override(std::move(setting));
    co_return co_await show_log(request);
}

}  // namespace oncegate::admin
