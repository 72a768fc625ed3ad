#include "admin/console.hpp"

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <string>

#include "admin/records/json.hpp"
#include "admin/records/lookup.hpp"

namespace oncegate::admin {

namespace json = boost::json;

namespace {

/// Restricts scripts, styles and requests to the origin of the admin listener.
constexpr std::string_view content_security_policy =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none';"
    " frame-ancestors 'none'";

Response file_response(std::string_view type, std::string_view body) {
    const http::Fields fields{{"Content-Security-Policy", content_security_policy}, {"Referrer-Policy", "no-referrer"}};
    return {200, std::string(type), std::string(body), fields};
}

}  // namespace

Task<Response> redirect_to_console(const Request&) {
    Response response{.status = 302, .body = "The console is at /console.\n"};
    response.fields.add("Location", "/console");
    co_return response;
}

Task<Response> show_console(const Request&) { co_return file_response("text/html; charset=utf-8", console_page); }
Task<Response> show_console_style(const Request&) { co_return file_response("text/css; charset=utf-8", console_style); }
Task<Response> show_console_script(const Request&) {
    co_return file_response("text/javascript; charset=utf-8", console_script);
}

Task<Response> show_events(const Request& request) {
    const auto id = co_await resolve_record_id(request);
    if (id.has_error()) co_return id.error();
    json::array events;
    for (const auto& event : request.services.recent.find(request.services.log_ids.encode_record(*id))) {
        const auto at = std::chrono::duration_cast<std::chrono::milliseconds>(event.at.time_since_epoch());
        events.push_back(json::object{{"time", format_time(at.count())},
                                      {"outcome", telemetry::name_of(event.outcome)},
                                      {"status", event.status},
                                      {"attempt", event.attempt},
                                      {"replayed", event.replayed}});
    }
    co_return json_response(json::object{{"events", std::move(events)}});
}

}  // namespace oncegate::admin
