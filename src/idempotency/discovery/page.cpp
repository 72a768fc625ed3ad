#include "idempotency/discovery/page.hpp"

#include <algorithm>
#include <charconv>

#include "base/text/ascii.hpp"
#include "http/field_values.hpp"
#include "http/target.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::string_view page_path = "/.well-known/idempotency";

/// Allows only inline styles, so that injected markup cannot run scripts or load resources.
constexpr std::string_view content_security_policy =
    "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The weight of one media type in an Accept header.
struct MediaPreference {
    double weight = 0;
    int specificity = 0;  ///< 0: no match, 1: */*, 2: type/*, 3: exact match.

    /// Applies a matching media range. The most specific range takes precedence.
    void add_match(int new_specificity, double new_weight) {
        if (new_specificity < specificity) return;
        weight = new_specificity == specificity ? std::max(weight, new_weight) : new_weight;
        specificity = new_specificity;
    }
    bool is_preferred_to(const MediaPreference& other) const {
        if (weight != other.weight) return weight > other.weight;
        return weight > 0 && specificity > other.specificity;
    }
};

/// Returns the `q` parameter. A missing or malformed weight counts as 1.
double parse_weight(std::string_view parameters) {
    while (!parameters.empty()) {
        const auto text = base::trim_ows(base::take_until(parameters, ';'));
        if (!text.starts_with("q=0") && !text.starts_with("Q=0")) continue;
        double weight = 1;
        const auto* last = text.data() + text.size();
        if (std::from_chars(text.data() + 2, last, weight).ptr == last) return std::min(weight, 1.0);
    }
    return 1;
}

}  // namespace

bool prefers_json(std::string_view accept) {
    MediaPreference json;
    MediaPreference html;
    http::for_each_element(accept, [&](std::string_view element) {
        const auto range = base::to_lower(base::trim_ows(base::take_until(element, ';')));
        const double weight = parse_weight(element);
        const bool has_json_suffix = range.starts_with("application/") && range.ends_with("+json");
        if (range == "application/json" || has_json_suffix) json.add_match(3, weight);
        if (range == "text/html" || range == "application/xhtml+xml") html.add_match(3, weight);
        if (range == "application/*") json.add_match(2, weight);
        if (range == "text/*") html.add_match(2, weight);
        if (range != "*/*") return;
        json.add_match(1, weight);
        html.add_match(1, weight);
    });
    return json.is_preferred_to(html);
}

bool is_policy_page_request(const http::RequestHead& head) {
    return (head.method == "GET" || head.method == "HEAD") && http::split_target(head.target).path == page_path;
}

Task<void> send_policy_page(proxy::Downstream& client, const config::Config& config) {
    const bool as_json = prefers_json(client.request().fields.combined("Accept").value_or(std::string()));
    auto head = http::response_head(200);
    head.fields.add("Content-Type", as_json ? "application/json" : "text/html; charset=utf-8");
    head.fields.add("Cache-Control", "max-age=60");
    head.fields.add("Vary",
                    client.request().fields.contains("X-Forwarded-Host") ? "Accept, X-Forwarded-Host" : "Accept");
    head.fields.add("X-Content-Type-Options", "nosniff");
    if (!as_json) head.fields.add("Content-Security-Policy", content_security_policy);
    const auto body =
        as_json ? policy_page_json(config, proxy::built_in_policy_page(client)) : policy_page_html(config);
    co_await client.send(std::move(head), body);
}

}  // namespace oncegate::idempotency
