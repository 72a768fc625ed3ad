#include "admin/console.hpp"

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <string>

#include "admin/records/json.hpp"
#include "admin/records/lookup.hpp"

namespace oncegate::admin {

namespace json = boost::json;

namespace {

/// Nothing runs, loads or is sent anywhere but what comes from here and goes here.
constexpr std::string_view content_rules =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none';"
    " frame-ancestors 'none'";

Answer file(std::string_view type, std::string_view content) {
    Answer answer;
    answer.content_type = type;
    answer.body = content;
    answer.fields.add("Content-Security-Policy", content_rules);
    answer.fields.add("Referrer-Policy", "no-referrer");
    return answer;
}

}  // namespace

Task<Answer> lead_to_console(const Call&) {
    Answer answer;
    answer.status = 302;
    answer.body = "The console is at /console.\n";
    answer.fields.add("Location", "/console");
    co_return answer;
}

Task<Answer> show_console(const Call&) { co_return file("text/html; charset=utf-8", console_page); }
Task<Answer> show_console_style(const Call&) { co_return file("text/css; charset=utf-8", console_style); }
Task<Answer> show_console_script(const Call&) { co_return file("text/javascript; charset=utf-8", console_script); }

Task<Answer> show_events(const Call& call) {
    const auto id = co_await named_record(call);
    if (id.has_error()) co_return id.error();
    json::array events;
    for (const auto& event : call.services.recent.find(call.services.log_names.of_record(*id))) {
        const auto at = std::chrono::duration_cast<std::chrono::milliseconds>(event.at.time_since_epoch());
        events.push_back(json::object{{"time", time_text(at.count())},
                                      {"outcome", telemetry::name_of(event.outcome)},
                                      {"status", event.status},
                                      {"attempt", event.attempt},
                                      {"replayed", event.replayed}});
    }
    co_return json_answer(json::serialize(json::object{{"events", std::move(events)}}));
}

}  // namespace oncegate::admin
