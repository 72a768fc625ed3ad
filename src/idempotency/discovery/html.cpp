// Renders the JSON policy document as a self-contained HTML page.

#include <fmt/ranges.h>

#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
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
    "th{width:15rem;font-weight:600}\ntd{overflow-wrap:anywhere}\n"
    "section:target{outline:2px solid;outline-offset:.5rem}\n"
    "@media(max-width:36rem){th,td{display:block;width:auto}td{border-top:0;padding-top:0}}\n"
    "</style>\n</head>\n<body>\n";

/// Returns a value as escaped text. The alternatives of `key.from` are the only list of lists.
std::string value_html(const json::value& value) {
    if (const auto* text = value.if_string()) return base::html_escape(*text);
    if (const auto* flag = value.if_bool()) return *flag ? "yes" : "no";
    if (!value.is_array()) return json::serialize(value);
    std::vector<std::string> items;
    for (const auto& item : value.get_array()) items.push_back(value_html(item));
    return fmt::format("{}", fmt::join(items, !items.empty() && value.at(0).is_array() ? " or " : ", "));
}

/// Returns a table row for each member of `object` that has a value. Nested members have dotted names.
std::string rows_html(const json::object& object, const std::string& prefix) {
    std::string rows;
    for (const auto& member : object) {
        const auto& value = member.value();
        auto name = prefix + std::string(member.key());
        if (value.is_object()) rows += rows_html(value.get_object(), name + '.');
        if (value.is_object() || value.is_null() || name == "route" || name == "status_endpoint") continue;
        auto text = value_html(value);
        if (name.ends_with("_limit")) text = config::size_text(value.to_number<std::uint64_t>());
        if (name.ends_with("_ms")) {
            name.resize(name.size() - 3);
            text = config::duration_text(std::chrono::milliseconds(value.as_int64()));
        }
        if (!text.empty()) rows += fmt::format("<tr><th scope=\"row\">{}</th><td>{}</td></tr>\n", name, text);
    }
    return rows;
}

}  // namespace

std::string policy_page_html(const config::Config& config) {
    json::parse_options options;
    options.allow_invalid_utf8 = true;
    // With an empty URL, the page does not link to itself.
    const auto page = json::parse(policy_page_json(config, ""), {}, options);
    std::string links, routes, problems;
    for (int number = 0; const auto& route : page.at("routes").as_array()) {
        const auto name = value_html(route.at("route"));
        links += fmt::format("<li><a href=\"#route-{}\">{}</a></li>\n", ++number, name);
        routes += fmt::format("<section id=\"route-{}\">\n<h3>{}</h3>\n<table>\n{}</table>\n</section>\n", number, name,
                              rows_html(route.as_object(), ""));
    }
    if (routes.empty()) routes = "<p>No route has an idempotency policy.</p>\n";
    for (const auto& problem : page.at("problems").as_array()) {
        const auto text = [&](std::string_view name) { return value_html(problem.at(name)); };
        problems +=
            fmt::format("<section id=\"{0}\">\n<h3>{1}</h3>\n<p><code>{0}</code>, status {2}{3}. {4}</p>\n</section>\n",
                        text("code"), text("title"), text("status"),
                        text("code") == "key-reused" ? " unless the route specifies another" : "", text("explanation"));
    }
    return fmt::format(
        "{}<main>\n<h1>Idempotency policy</h1>\n<p>Send a new key with each operation, and the same key, request and "
        "credentials with each retry. With <code>key.syntax</code> set to <code>string</code>, enclose the key in "
        "double quotes. A route with the mode <code>observe</code> forwards all requests, even duplicates. A value "
        "with <code>?</code> may be absent, and a status with <code>?</code> releases the key only if the service "
        "refused to start the work.</p>\n"
        "<p>{}</p>\n<nav aria-label=\"Contents\">\n<ul>\n{}<li><a href=\"#errors\">Errors</a></li>\n</ul>\n</nav>\n"
        "<h2>Routes</h2>\n{}<h2 id=\"errors\">Errors</h2>\n{}</main>\n</body>\n</html>\n",
        html_head, value_html(page.at("promise")), links, routes, problems);
}

}  // namespace oncegate::idempotency
