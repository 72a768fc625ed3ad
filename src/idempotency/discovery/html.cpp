// Renders the JSON policy document as a self-contained HTML page.

#include <fmt/ranges.h>

#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <map>
#include <vector>

#include "base/text/encoding.hpp"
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
    "pre{overflow-x:auto;padding:.8rem;background:#8882}\n"
    "section:target{outline:2px solid;outline-offset:.5rem}\n.note{border-left:.3rem solid;padding-left:.8rem}\n"
    "@media(max-width:36rem){th,td{display:block;width:auto}td{border-top:0;padding-top:0}}\n"
    "</style>\n</head>\n<body>\n";

/// Part of a table cell. In `text`, {POINTER} is replaced with a member of the route's JSON object (RFC 6901).
struct Phrase {
    std::string_view condition;  ///< The phrase is shown only if condition_holds() is true for this expression.
    std::string_view text;
};

struct PolicyRow {
    std::string_view heading;
    std::vector<Phrase> phrases;
    std::string_view condition{};
};

const std::vector<PolicyRow> policy_rows{
    {"Requests", {{"", "{/methods} {/host}{/path}"}, {"/headers", " with specific values in {/headers}"}}},
    {"Signature",
     {{"", "A request without a valid signature in {/signature_header} receives 401 (#unauthorized)."}},
     "/signature_header"},
    {"Key location", {{"", "{/key/from}"}}},
    {"Key required", {{"", "Yes. A request without a key is rejected."}}, "/key/required"},
    {"Key required",
     {{"", "No. A request without a key is forwarded without duplicate protection."},
      {"/key/content_paths",
       " The exception is {/key/content_paths}, where an equal request with the same credentials receives the first "
       "response for {/key/content_window_ms}."}},
     "!/key/required"},
    {"Key format",
     {{"/key/syntax=string", "A Structured Field String in double quotes (RFC 9651), such as \"8e03978e-40d5\"."},
      {"/key/syntax=bare", "An unquoted value, such as 8e03978e-40d5."},
      {"/key/syntax=any", "An unquoted value or a quoted Structured Field String. The two forms are equivalent."},
      {"", " The key must have {/key/min_length} to {/key/max_length} characters"},
      {"/key/pattern", " and match {/key/pattern}"},
      {"", "."},
      {"/key/ignore_uuid_case", " UUIDs are case-insensitive."},
      {"/key/reject_personal_data", " Email addresses, card numbers and national ID numbers are rejected."}}},
    {"Key scope", {{"", "Keys must be unique across all clients."}}, "!/scope"},
    {"Key scope",
     {{"/scope=the route", "Keys must be unique across all clients."},
      {"!/scope=the route", "Keys are scoped by the following: {/scope}."}},
     "/scope"},
    {"Credentials",
     {{"",
       "Unless the key scope includes a verified identity, a retry must carry the same tokens, API keys and session "
       "cookies as the original request. If the key is not a random UUID or a ULID, its other headers and cookies must "
       "also be the same (#credentials-mismatch)."}}},
    {"Request matching",
     {{"!/fingerprint", "Only the key is compared. Any request with the same key is treated as a retry."},
      {"/fingerprint/include", "A retry must match the original request in {/fingerprint/include}."},
      {"/fingerprint/ignore", " Ignored body members: {/fingerprint/ignore}."},
      {"/fingerprint",
       " Reusing the key for a different request returns {/fingerprint/mismatch_status} (#key-reused)."}}},
    {"Response",
     {{"", "{/accepted_status} as soon as the request is stored. It is then delivered asynchronously, with retries."}},
     "/delivery=async"},
    {"Response to a retry",
     {{"", "{/accepted_status} again. A retry restarts delivery only if delivery has failed and stopped."}},
     "/delivery=async"},
    {"Concurrent requests",
     {{"", "While the original request is in progress, a duplicate "},
      {"/in_flight/action=wait", "waits up to {/in_flight/wait_ms} for its response. If the wait times out, it "},
      {"", "receives 409 (#in-flight). Retry later with the same key."}},
     "/delivery=sync"},
    {"Unknown outcome",
     {{"/unknown_outcome=hold",
       "Retries receive 409 (#outcome-unknown) until the outcome is resolved or the key expires."},
      {"/unknown_outcome=ask",
       "The proxy queries the service for the outcome. Retries receive 409 (#outcome-unknown) until it is known."},
      {"/unknown_outcome=fail", "The 502 or 504 response is recorded and replayed to retries."},
      {"/unknown_outcome=retry", "The next retry is forwarded to the service."},
      {"/background_retry", " If the client does not retry, the proxy resends the request."},
      {"/unknown_outcome=retry", " The request may be executed more than once."}},
     "/delivery=sync"},
    {"Status codes",
     {{"!/record/free_statuses", "No status code releases the key."},
      {"/record/free_statuses", "These codes release the key for another attempt: {/record/free_statuses}."},
      {"/record/free_statuses", " A code with a question mark does so only if the service refused to start the work."},
      {"/record/unknown_statuses", " These codes make the outcome unknown: {/record/unknown_statuses}."},
      {"", " All other responses are recorded, including errors."},
      {"/record/upstream_decides", " The service can override these rules for an individual response."}},
     "/delivery=sync"},
    {"Stored responses",
     {{"", "Responses of up to {/record/body_limit} are stored"},
      {"/record/respect_no_store", " unless they have Cache-Control: no-store"},
      {"", ". A response that cannot be stored is sent only once, and retries receive 409 (#not-replayable)."}},
     "/delivery=sync"},
    {"Response to a retry",
     {{"", "A retry receives "},
      {"/replay/mode=refresh", "the current state of the created resource or, if that is unavailable, "},
      {"", "the recorded response"},
      {"/replay/marker", ", with the header {/replay/marker}: true"},
      {"/replay/date=now", ". The Date header is set to the current time."},
      {"/replay/date=original", ". The original Date header is preserved."}},
     "/delivery=sync"},
    {"Key expiration",
     {{"", "A key expires {/ttl_ms} after it is first accepted. Replays do not extend this time. An expired key is "},
      {"/after_ttl=execute", "treated as a new key."},
      {"/after_ttl=reject", "rejected for {/tombstone_ms} (412, #key-expired) and then treated as a new key."}}},
    {"Key store outages",
     {{"/store_down=reject",
       "Requests receive 503 (#store-unavailable) and are not forwarded. Retry with the same key."},
      {"/store_down=pass",
       "Requests are forwarded without duplicate protection. Responses include Idempotency-Recorded: false."}}},
    {"Request body", {{"", "The body can be up to {/request_body_limit}."}}},
    {"Error format",
     {{"!/errors", "Problem details (RFC 9457, application/problem+json)."},
      {"/errors", "These errors use a custom format: {/errors}. All others use problem details (RFC 9457)."}}},
    {"Documentation", {{"", "<a href=\"{/documentation}\">{/documentation}</a>"}}, "/documentation"}};

/// Maps the prefix of a key, scope or fingerprint component, such as "header:", to its description on the page. A
/// component that is not listed, such as "method", is shown as "the method".
const std::map<std::string_view, std::string_view> part_descriptions{
    {"header:", "the header {}"},
    {"query:", "the query parameter {}"},
    {"json:", "the JSON body member {}"},
    {"form:", "the form field {}"},
    {"cookie:", "the cookie {}"},
    {"caller", "the caller named in the Authorization header"},
    {"jwt:", "the JWT claim {}"},
    {"auth:", "the authenticated identity ({})"},
    {"client_cert", "the client certificate"},
    {"client_ip", "the client IP address"},
    {"operation", "the headers that select an operation (such as X-HTTP-Method-Override)"},
    {"body:auto", "the body (ignoring compression, multipart boundaries and form escaping)"},
    {"body:bytes", "the body (byte for byte)"},
    {"body:json", "the body (compared as JSON, ignoring member order, whitespace and number formatting)"}};

std::string describe_part(std::string_view part) {
    if (part.ends_with('?')) return describe_part(part.substr(0, part.size() - 1)) + " (optional)";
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
    const auto* key_separator = pointer == "/key/from" ? " or, if absent, " : " combined with ";
    return fmt::format("{}", fmt::join(items, in_key ? key_separator : ", "));
}

/// Evaluates a display condition against the JSON value `root`. An empty condition is always true. A JSON pointer, such
/// as "/scope", is true if member_text() is not empty for that member. "/delivery=async" compares the member's text
/// with "async". A leading "!" negates the condition.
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
        out += "<p class=\"note\">This policy is not enforced yet. All requests are forwarded, even duplicates.</p>\n";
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

std::string example_html(std::string_view command) {
    if (command.empty()) return {};
    return fmt::format(
        "<p>Send a new key with each operation, and the same key with each retry. Adapt the path, body and credentials "
        "of this request to the API, and then send it twice. The second request is a retry.</p>\n"
        "<pre id=\"example\" tabindex=\"0\"><code>{}</code></pre>\n",
        base::html_escape(command));
}

}  // namespace

std::string policy_page_html(const config::Config& config, std::string_view example) {
    // Pass an empty page URL so that the page does not link to itself. The Documentation row then appears only for
    // routes that set `documentation`.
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
        if (problem.at("code") == "key-reused") problems += " unless the route specifies another";
        problems += expand_markup(problem, ". {/explanation}</p>\n</section>\n");
    }
    return fmt::format(
        "{}<main>\n<h1>Idempotency policy</h1>\n{}<p>{}</p>\n"
        "<nav aria-label=\"Contents\">\n<ul>\n{}<li><a href=\"#errors\">Errors</a></li>\n</ul>\n</nav>\n"
        "<h2>Routes</h2>\n{}<h2 id=\"errors\">Errors</h2>\n{}</main>\n</body>\n</html>\n",
        html_head, example_html(example), expand_markup(page, "{/promise}"), links, routes, problems);
}

}  // namespace oncegate::idempotency
