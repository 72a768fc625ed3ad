// The endpoints that concern this instance: liveness, readiness, metrics, policies and temporary log settings.

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <string>
#include <utility>

#include "admin/endpoints.hpp"
#include "base/clock.hpp"
#include "base/result.hpp"
#include "config/units.hpp"
#include "idempotency/discovery/page.hpp"

namespace oncegate::admin {

namespace {

namespace json = boost::json;

constexpr std::chrono::minutes default_duration{10};
constexpr std::chrono::hours max_duration{24};
constexpr std::array<std::string_view, 4> level_names{"debug", "info", "warning", "error"};  // indexed by Log::Level

Result<void, Error> read_member(std::string_view name, const json::value& value, const config::Config& config,
                                telemetry::LogOverride& setting) {
    if (value.is_null()) return {};
    if (!value.is_string()) return Error{fmt::format("\"{}\" must be a string.", name)};
    const std::string_view text = value.get_string();
    if (name == "level") {
        const auto* const found = std::ranges::find(level_names, text);
        if (found == level_names.end()) return Error{"\"level\" must be debug, info, warning or error."};
        setting.level = static_cast<config::Log::Level>(found - level_names.begin());
    } else if (name == "route") {
        if (std::ranges::count(config.routes, text, &config::Route::name) == 0)
            return Error{"\"route\" must be the name of a configured route."};
        setting.route = text;
    } else if (name == "duration") {
        const auto duration = config::parse_duration(text);
        if (!duration) return Error{fmt::format("\"duration\" is invalid: {}.", duration.error().message)};
        if (duration->count() <= 0 || *duration > max_duration)
            return Error{"\"duration\" must be between 1ms and 24h."};
        setting.until = base::SteadyClock::now() + *duration;
    } else {
        return Error{fmt::format(
            "The body has an unknown member \"{}\". The valid members are \"level\", \"route\" and \"duration\".",
            name)};
    }
    return {};
}

}  // namespace

namespace json = boost::json;

Task<Response> show_health(const Request&) { co_return Response{.body = "ok\n"}; }

Task<Response> show_readiness(const Request& request) {
    const auto reasons = request.services.status.reasons_not_ready();
    const json::object body{{"ready", reasons.empty()}, {"reasons", json::array(reasons.begin(), reasons.end())}};
    co_return json_response(body, reasons.empty() ? 200 : 503);
}

Task<Response> show_metrics(const Request& request) {
    co_return Response{200, "text/plain; version=0.0.4; charset=utf-8", request.services.metrics.text()};
}

Task<Response> show_policies(const Request& request) {
    co_return json_text_response(
        idempotency::policy_page_json(*request.services.status.config(), "/.well-known/idempotency"));
}

Task<Response> show_log(const Request& request) {
    const auto current = request.services.log.current_override();
    const auto level = static_cast<std::size_t>(current.level.value_or(request.services.status.config()->log.level));
    json::object body{{"level", level_names[level]}, {"route", nullptr}, {"duration", nullptr}};
    if (!current.route.empty()) body["route"] = current.route;
    if (current.level || !current.route.empty()) {
        const auto remaining = std::chrono::ceil<std::chrono::seconds>(current.until - base::SteadyClock::now());
        body["duration"] = fmt::format("{}s", std::max<std::int64_t>(remaining.count(), 1));
    }
    co_return json_response(body);
}

Task<Response> change_log(const Request& request) {
    boost::system::error_code error;
    const auto body = json::parse(request.body, error);
    if (error) co_return problem(400, "The body is not valid JSON.");
    if (!body.is_object()) co_return problem(400, "The body must be a JSON object.");
    telemetry::LogOverride setting;
    setting.until = base::SteadyClock::now() + default_duration;
    for (const auto& [name, value] : body.get_object()) {
        if (const auto result = read_member(name, value, *request.services.status.config(), setting); !result)
            co_return problem(400, result.error().message);
    }
    request.services.log.set_override(std::move(setting));
    co_return co_await show_log(request);
}

}  // namespace oncegate::admin
