// The endpoints that concern this instance: liveness, readiness, metrics, policies, reloads and temporary log
// settings.

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <string>
#include <utility>

#include "admin/api/json_body.hpp"
#include "admin/endpoints.hpp"
#include "admin/policies.hpp"
#include "admin/records/json.hpp"
#include "base/clock.hpp"
#include "config/units.hpp"

namespace oncegate::admin {

namespace {

namespace json = boost::json;

constexpr std::chrono::minutes default_duration{10};
constexpr std::chrono::hours max_duration{24};

telemetry::LogOverride read_log_override(JsonBody& body, const config::Config& config) {
    constexpr auto any_length = std::string::npos;
    telemetry::LogOverride setting{std::nullopt, "", base::SteadyClock::now() + default_duration};
    if (body.take("level") != nullptr) {
        setting.level = base::parse_enum<config::Log::Level>(body.text("level", any_length));
        if (!setting.level) body.add_error("\"level\" must be debug, info, warning or error.");
    }
    if (body.take("route") != nullptr) {
        setting.route = body.text("route", any_length);
        if (!std::ranges::contains(config.routes, setting.route, &config::Route::name))
            body.add_error("\"route\" must be the name of a configured route.");
    }
    if (body.take("duration") != nullptr) {
        const auto duration = config::parse_duration(body.text("duration", any_length));
        if (!duration)
            body.add_error(fmt::format("\"duration\" is invalid: {}.", duration.error().message));
        else if (duration->count() <= 0 || *duration > max_duration)
            body.add_error("\"duration\" must be between 1ms and 24h.");
        else
            setting.until = base::SteadyClock::now() + *duration;
    }
    return setting;
}

/// A message can quote a file or an environment variable in any encoding.
json::array messages_json(const std::vector<std::string>& messages) {
    json::array out;
    for (const auto& message : messages) out.emplace_back(as_utf8(message));
    return out;
}

json::value reload_json(const std::optional<Reload>& reload) {
    if (!reload) return nullptr;
    constexpr std::array reload_states{"running", "succeeded", "failed"};
    return json::object{{"started_monotonic_us", reload->started_at.time_since_epoch() / std::chrono::microseconds(1)},
                        {"state", reload_states.at(static_cast<std::size_t>(reload->state))},
                        {"warnings", messages_json(reload->warnings)},
                        {"errors", messages_json(reload->errors)}};
}

}  // namespace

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
    co_return json_text_response(policies_json(*request.services.status.config()));
}

Task<Response> show_reload(const Request& request) {
    const auto& status = request.services.status;
    const auto file = status.config_file();
    const json::object body{{"pid", ::getpid()},
                            {"config_file", file.empty() ? json::value() : json::value(as_utf8(file))},
                            {"reload", reload_json(status.last_reload())}};
    co_return json_response(body);
}

Task<Response> show_log(const Request& request) {
    const auto current = request.services.log.current_override();
    const auto level = current.level.value_or(request.services.status.config()->log.level);
    json::object body{{"level", base::name_of(level)}, {"route", nullptr}, {"duration", nullptr}};
    if (!current.route.empty()) body["route"] = current.route;
    if (current.level || !current.route.empty()) {
        const auto remaining = std::chrono::ceil<std::chrono::seconds>(current.until - base::SteadyClock::now());
        body["duration"] = fmt::format("{}s", std::max<std::int64_t>(remaining.count(), 1));
    }
    co_return json_response(body);
}

Task<Response> change_log(const Request& request) {
    JsonBody body(request.body);
    auto setting = read_log_override(body, *request.services.status.config());
    if (const auto valid = body.validate(); !valid) co_return valid.error();
    request.services.log.set_override(std::move(setting));
    co_return co_await show_log(request);
}

}  // namespace oncegate::admin
