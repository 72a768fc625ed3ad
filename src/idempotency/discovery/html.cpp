// Renders the JSON policy document as a self-contained HTML page.

#include <fmt/ranges.h>

#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <map>
#include <vector>

#include "base/text/html_escape.hpp"
#include "config/units.hpp"
#include "idempotency/discovery/page.hpp"

namespace oncegate::idempotency {

namespace {

namespace json = boost::json;

constexpr std::string_view html_head =
    "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n"
    "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n"
    "<meta name=\"color-scheme\" content=\"light dark\">\n<title>Idempotency policy</title>\n<style>\n"
    ":root{color-scheme:light dark}\n"
    "body{font:1rem/1.5 system-ui,sans-serif;max-width:48rem;margin:2rem auto;padding:0 1rem}\n"
    "table{border-collapse:collapse;width:100%}\n"
    "th,td{text-align:left;vertical-align:top;padding:.3rem .8rem .3rem 0;border-top:1px solid #8886}\n"
    "th{width:11rem;font-weight:600}\ntd{overflow-wrap:anywhere}\n"
    "section:target{outline:2px solid;outline-offset:.5rem}\n.note{border-left:.3rem solid;padding-left:.8rem}\n"
    "@media(max-width:36rem){th,td{display:block;width:auto}td{border-top:0;padding-top:0}}\n"
    "</style>\n</head>\n<body>\n";

/// A part of a table cell. In `text`, {POINTER} stands for a member of the route's JSON object (RFC 6901).
struct Phrase {
    std::string_view condition;  ///< see condition_holds()
    std::string_view text;
};

struct PolicyRow {
    std::string_view heading;
    std::vector<Phrase> phrases;
    std::string_view condition{};
};

const std::vector<PolicyRow> policy_rows{
    {"Requests", {{"", "{/methods} {/host}{/path}"}}},
    {"Key in", {{"", "{/key/from}"}}},
    {"Key needed", {{"", "yes: a request without a key is refused"}}, "/key/required"},
    {"Key needed",
     {{"/key/required_from", "from {/key/required_from} on; until then"},
      {"!/key/required_from", "no:"},
      {"", " a request without a key is forwarded without protection"}},
     "!/key/required"},
    {"Syntax",
     {{"/key/syntax=string", "a Structured Field String in double quotes (RFC 9651), such as \"8e03978e-40d5\""},
      {"/key/syntax=bare", "the bare value, such as 8e03978e-40d5"},
      {"/key/syntax=any", "bare, or a Structured Field String in double quotes; both spellings name the same key"},
      {"", "; {/key/min_length} to {/key/max_length} characters"},
      {"/key/pattern", ", matching {/key/pattern}"},
      {"/key/ignore_uuid_case", "; the letters of a UUID count in either case"},
      {"/key/reject_personal_data", "; e-mail addresses, card numbers and national id numbers are refused"}}},
    {"Whose key", {{"", "of all clients together"}}, "!/scope"},
    {"Whose key",
     {{"/scope=the route", "of all clients together"}, {"!/scope=the route", "of those who share {/scope}"}},
     "/scope"},
    {"Same request",
     {{"!/fingerprint", "the key alone decides, whatever else the request holds"},
      {"", "{/fingerprint/include}"},
      {"/fingerprint/ignore", "; left out of the body: {/fingerprint/ignore}"},
      {"/fingerprint",
       ". Another request with the same key is answered {/fingerprint/mismatch_status} (#key-reused)"}}},
    {"Answer",
     {{"", "{/accepted_status} as soon as the request is stored; it is delivered after that, with retries"}},
     "/delivery=async"},
    {"A retry gets",
     {{"", "{/accepted_status} again, whatever became of the first one; nothing is delivered twice for it"}},
     "/delivery=async"},
    {"While the first runs",
     {{"/in_flight/action=wait", "waits up to {/in_flight/wait_ms} for the first one's response; after that "},
      {"", "409 (#in-flight), to be retried with the same key"}},
     "/delivery=sync"},
    {"Outcome unknown",
     {{"/unknown_outcome=hold", "409 (#outcome-unknown) until it is resolved or the key expires"},
      {"/unknown_outcome=ask",
       "the service is asked whether it was done; 409 (#outcome-unknown) for as long as it cannot tell"},
      {"/unknown_outcome=fail", "the 502 or 504 is recorded as the response of the key"},
      {"/unknown_outcome=retry", "the next retry is forwarded again"},
      {"/background_retry", ", and so is the request itself when none comes"},
      {"/unknown_outcome=retry", "; it may run twice"}},
     "/delivery=sync"},
    {"Statuses",
     {{"!/record/free_statuses", "no status frees the key"},
      {"/record/free_statuses", "these free the key for another try: {/record/free_statuses}"},
      {"/record/unknown_statuses", "; these leave its outcome unknown: {/record/unknown_statuses}"},
      {"", "; every other response is recorded, errors included"},
      {"/record/upstream_decides", "; the service may decide otherwise for a single response"}},
     "/delivery=sync"},
    {"Kept",
     {{"", "responses up to {/record/body_limit}"},
      {"/record/respect_no_store", " without Cache-Control: no-store"},
      {"", "; any other is passed on, and its retry answered 409 (#not-replayable)"}},
     "/delivery=sync"},
    {"Retries get",
     {{"/replay/mode=refresh", "the current state of what was created, else "},
      {"", "the recorded response"},
      {"/replay/marker", ", marked {/replay/marker}: true"},
      {"/replay/date=now", ", with a new Date"},
      {"/replay/date=original", ", with its original Date"}},
     "/delivery=sync"},
    {"Lifetime",
     {{"", "{/ttl_ms} from the first acceptance; replays do not extend it. After it the key is "},
      {"/after_ttl=execute", "new"},
      {"/after_ttl=reject", "refused for {/tombstone_ms} (412, #key-expired), and then new"}}},
    {"When keys cannot be checked",
     {{"/store_down=reject", "503 (#store-unavailable); nothing was done, retry with the same key"},
      {"/store_down=pass", "requests are forwarded without protection, marked Idempotency-Recorded: false"}}},
    {"Request body", {{"", "up to {/request_body_limit}"}}},
    {"Errors",
     {{"!/errors", "problem documents (RFC 9457, application/problem+json)"},
      {"/errors", "in the format of this API: {/errors}; all others as problem documents (RFC 9457)"}}},
    {"More", {{"", "<a href=\"{/documentation}\">{/documentation}</a>"}}, "/documentation"}};

/// Describes the parts of a key, scope or fingerprint by their prefix. Other parts are shown as "the NAME".
const std::map<std::string_view, std::string_view> part_descriptions{
    {"header:", "the header {}"},
    {"query:", "the query parameter {}"},
    {"json:", "the member {} of a JSON body"},
    {"form:", "the form field {}"},
    {"jwt:", "the claim {} of the token"},
    {"auth:", "the caller, as authorised ({})"},
    {"client_cert", "the client certificate"},
    {"client_ip", "the client's address"},
    {"body:bytes", "the body (byte by byte)"},
    {"body:json", "the body (as JSON values: order of members, white space and the spelling of numbers do not count)"},
    {"body:form", "the body (as form fields, whatever their escaping or boundary)"}};

std::string describe_part(std::string_view part) {
    if (part.ends_with('?')) return describe_part(part.substr(0, part.size() - 1)) + " (may be absent)";
    for (const auto& [prefix, text] : part_descriptions) {
        if (part.starts_with(prefix)) return fmt::format(fmt::runtime(text), part.substr(prefix.size()));
    }
    return fmt::format("the {}", part);
}

/// Returns a member as plain text. The text is empty if the member is missing, null, false or empty.
std::string member_text(const json::value& root, std::string_view pointer) {
    boost::system::error_code missing;
    const auto* value = root.find_pointer(pointer, missing);
    if (value == nullptr || value->is_null() || *value == false) return {};
    if (pointer.ends_with("_ms")) return config::duration_text(std::chrono::milliseconds(value->as_int64()));
    if (pointer.ends_with("_limit")) return config::size_text(value->to_number<std::uint64_t>());
    const bool in_key = pointer.starts_with("/key/from");
    if (const auto* text = value->if_string()) {
        const bool is_part = in_key || pointer.starts_with("/scope") || pointer.starts_with("/fingerprint/include");
        if (!is_part) return {text->begin(), text->end()};
        return *text == "body" ? describe_part("body:" + member_text(root, "/fingerprint/body")) : describe_part(*text);
    }
    std::vector<std::string> items;
    const auto child = [&](auto name) { return member_text(root, fmt::format("{}/{}", pointer, name)); };
    if (const auto* array = value->if_array()) {
        for (std::size_t i = 0; i < array->size(); ++i) items.push_back(child(i));
    } else if (const auto* object = value->if_object()) {
        for (const auto& item : *object)
            items.push_back(fmt::format("{} ({})", item.key_c_str(), child(item.key_c_str())));
    } else {
        return json::serialize(*value);
    }
    const auto* key_separator = pointer == "/key/from" ? "; or, when that is not there, " : " together with ";
    return fmt::format("{}", fmt::join(items, in_key ? key_separator : ", "));
}

/// Evaluates "" (true), "POINTER" (the member's text is not empty), "POINTER=TEXT" or "!CONDITION".
bool condition_holds(const json::value& root, std::string_view condition) {
    if (condition.empty()) return true;
    if (condition.starts_with('!')) return !condition_holds(root, condition.substr(1));
    const auto equals = condition.find('=');
    const auto text = member_text(root, condition.substr(0, equals));
    return equals == std::string_view::npos ? !text.empty() : text == condition.substr(equals + 1);
}

/// Replaces each {POINTER} in `markup` with the escaped text of that member.
std::string expand_markup(const json::value& root, std::string_view markup) {
    const auto open = markup.find('{');
    if (open == std::string_view::npos) return std::string(markup);
    const auto close = markup.find('}', open);
    const auto text = base::html_escape(member_text(root, markup.substr(open + 1, close - open - 1)));
    return fmt::format("{}{}{}", markup.substr(0, open), text, expand_markup(root, markup.substr(close + 1)));
}

std::string route_html(const json::value& route) {
    auto out = expand_markup(route, "<h3>{/route}</h3>\n");
    if (route.at("mode") == "shadow") {
        out += "<p class=\"note\">Not in force yet: every request is forwarded whatever its key.</p>\n";
    }
    out += "<table>\n";
    for (const auto& row : policy_rows) {
        if (!condition_holds(route, row.condition)) continue;
        std::string cell;
        for (const auto& [condition, text] : row.phrases) {
            if (condition_holds(route, condition)) cell += expand_markup(route, text);
        }
        out += fmt::format("<tr><th scope=\"row\">{}</th><td>{}</td></tr>\n", row.heading, cell);
    }
    return out + "</table>\n";
}

}  // namespace

std::string policy_page_html(const config::Config& config) {
    // Without a page URL, `documentation` is empty unless the route has its own.
    json::parse_options options;
    options.allow_invalid_utf8 = true;
    const auto page = json::parse(policy_page_json(config, ""), {}, options);
    std::string links, routes, problems;
    for (int number = 0; const auto& route : page.at("routes").as_array()) {
        links += fmt::format("<li><a href=\"#route-{}\">{}</a></li>\n", ++number, expand_markup(route, "{/route}"));
        routes += fmt::format("<section id=\"route-{}\">\n{}</section>\n", number, route_html(route));
    }
    if (routes.empty()) routes = "<p>No route has an idempotency policy.</p>\n";
    for (const auto& problem : page.at("problems").as_array()) {
        problems += expand_markup(
            problem, "<section id=\"{/code}\">\n<h3>{/title}</h3>\n<p><code>{/code}</code>, status {/status}");
        if (problem.at("code") == "key-reused") problems += " or what the route above says";
        problems += expand_markup(problem, ". {/explanation}</p>\n</section>\n");
    }
    return fmt::format(
        "{}<main>\n<h1>Idempotency policy</h1>\n<p>{}</p>\n"
        "<nav aria-label=\"Contents\">\n<ul>\n{}<li><a href=\"#errors\">Errors</a></li>\n</ul>\n</nav>\n"
        "<h2>Routes</h2>\n{}<h2 id=\"errors\">Errors</h2>\n{}</main>\n</body>\n</html>\n",
        html_head, expand_markup(page, "{/promise}"), links, routes, problems);
}

}  // namespace oncegate::idempotency
