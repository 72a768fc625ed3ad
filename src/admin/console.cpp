// Serves the web console, a client of the admin API whose files (console/) are embedded in the binary. The files
// contain no record data and need no authentication. The console's API calls need a token, if any is set.

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <string>

#include "admin/console/files.hpp"
#include "admin/endpoints.hpp"
#include "admin/records/json.hpp"
#include "admin/records/lookup.hpp"
#include "base/text/ascii.hpp"
#include "base/text/time.hpp"
#include "core/policy/grpc.hpp"

namespace oncegate::admin {

namespace json = boost::json;

namespace {

/// Restricts scripts, styles, images and requests to the origin of the admin listener. Trusted Types make the browser
/// reject any attempt to insert a string as HTML.
constexpr std::string_view content_security_policy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self';"
    " base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

Response file_response(std::string_view type, std::string_view body) {
    const http::Fields fields{{"Content-Security-Policy", content_security_policy}, {"Referrer-Policy", "no-referrer"}};
    return {200, std::string(type), std::string(body), fields};
}

constexpr std::size_t max_listed_requests = 100;

Result<telemetry::RequestFilter, Response> read_request_filter(const http::RequestHead& head) {
    telemetry::RequestFilter filter;
    for (const auto& [name, value] : query_parameters(head)) {
        if (name == "path") {
            filter.path = value;
        } else if (name == "status") {
            const bool is_class = value.size() == 3 && base::iequals(value.substr(1), "xx");
            const auto status = base::parse_integer<std::uint16_t>(is_class ? value.substr(0, 1) + "00" : value);
            if (!status || *status > 999)
                return problem(400,
                               "The status must be a code such as 413, a class such as 5xx, or 0 for no response.");
            filter.min_status = *status;
            filter.max_status = *status + (is_class ? 99 : 0);
        } else if (name == "outcome") {
            const auto& names = base::enum_names<telemetry::Outcome>;
            const auto index = std::ranges::find(names, std::string_view(value)) - names.begin();
            if (index == std::ssize(names))
                return problem(400, "The outcome must be one of those in the access log, such as \"rejected\".");
            filter.outcome = static_cast<telemetry::Outcome>(index);
        } else {
            return problem(400, "The only parameters are path, status and outcome.");
        }
    }
    return filter;
}

}  // namespace

Task<Response> redirect_to_console(const Request&) {
    Response response{.status = 302, .body = "The console is at /console.\n"};
    response.fields.add("Location", "/console");
    co_return response;
}

Task<Response> show_console(const Request& request) {
    const std::string_view name = request.path_parameter.empty() ? "index.html" : request.path_parameter;
    for (const auto& file : console_files()) {
        if (file.name == name) co_return file_response(file.content_type, file.content);
    }
    co_return problem(404, "The file does not exist. The console is at /console.");
}

json::array events_json(const std::vector<telemetry::RecentRequest>& requests) {
    using namespace std::chrono_literals;
    json::array events;
    for (const auto& event : requests) {
        events.push_back(json::object{{"time", base::format_time(event.at.time_since_epoch() / 1ms)},
                                      {"key_hash", event.key_hash()},
                                      {"method", event.method},
                                      {"path", as_utf8(event.path)},
                                      {"duration_ms", std::chrono::duration<double>(event.duration) / 1ms},
                                      {"outcome", base::name_of(event.outcome)},
                                      {"status", event.status},
                                      {"attempt", event.attempt},
                                      {"replayed", event.replayed}});
        if (event.grpc_status) events.back().as_object()["grpc_status"] = *event.grpc_status;
        if (core::is_server_error(event.status, event.grpc_status)) events.back().as_object()["server_error"] = true;
        if (!event.differing_credential.empty()) events.back().as_object()["credential"] = event.differing_credential;
        if (!event.rejection.empty()) events.back().as_object()["detail"] = as_utf8(event.rejection);
    }
    return events;
}

Task<Response> show_events(const Request& request) {
    const auto id = co_await resolve_record_id(request);
    if (id.has_error()) co_return id.error();
    auto events = events_json(request.services.recent.find(request.services.log_ids.encode_record(*id)));
    co_return json_response(json::object{{"events", std::move(events)}});
}

Task<Response> list_requests(const Request& request) {
    const auto filter = read_request_filter(request.head);
    if (filter.has_error()) co_return filter.error();
    auto requests = events_json(request.services.recent.latest(max_listed_requests, *filter));
    co_return json_response(json::object{{"requests", std::move(requests)}});
}

}  // namespace oncegate::admin
