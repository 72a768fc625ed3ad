#include "idempotency/discovery/page.hpp"

#include <algorithm>
#include <charconv>

#include "http/field_list.hpp"
#include "http/target.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::string_view page_path = "/.well-known/idempotency";

/// The page has styles of its own and nothing else; nothing that were smuggled into it could run or load.
constexpr std::string_view content_security_policy =
    "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The weight that an Accept field gives to one media type.
struct MediaPreference {
    double weight = 0;
    int specificity = 0;  ///< 0: not at all, 1: */*, 2: type/*, 3: by name

    /// Of several ranges that match, the closest counts.
    void consider(int new_specificity, double new_weight) {
        if (new_specificity < specificity) return;
        weight = new_specificity == specificity ? std::max(weight, new_weight) : new_weight;
        specificity = new_specificity;
    }
    bool beats(const MediaPreference& other) const {
        if (weight != other.weight) return weight > other.weight;
        return weight > 0 && specificity > other.specificity;
    }
};

/// Returns the `q` parameter. A missing or malformed weight counts as 1.
double weight_of(std::string_view parameters) {
    while (!parameters.empty()) {
        const auto end = std::min(parameters.find(';'), parameters.size());
        const auto text = base::trim_ows(parameters.substr(0, end));
        parameters.remove_prefix(std::min(end + 1, parameters.size()));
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
        const auto end = std::min(element.find(';'), element.size());
        const auto range = base::to_lower(base::trim_ows(element.substr(0, end)));
        const double weight = weight_of(element.substr(end));
        const bool suffixed = range.starts_with("application/") && range.ends_with("+json");
        if (range == "application/json" || suffixed) json.consider(3, weight);
        if (range == "text/html" || range == "application/xhtml+xml") html.consider(3, weight);
        if (range == "application/*") json.consider(2, weight);
        if (range == "text/*") html.consider(2, weight);
        if (range != "*/*") return;
        json.consider(1, weight);
        html.consider(1, weight);
    });
    return json.beats(html);
}

bool is_policy_page_request(const http::RequestHead& head) {
    return (head.method == "GET" || head.method == "HEAD") && http::split_target(head.target).path == page_path;
}

Task<void> send_policy_page(proxy::Downstream& client, const config::Config& config) {
    const bool as_json = prefers_json(client.request().fields.combined("Accept").value_or(std::string()));
    http::ResponseHead head;
    head.status = 200;
    head.reason = "OK";
    head.fields.add("Content-Type", as_json ? "application/json" : "text/html; charset=utf-8");
    head.fields.add("Cache-Control", "max-age=60");
    head.fields.add("Vary", "Accept");
    head.fields.add("X-Content-Type-Options", "nosniff");
    if (!as_json) head.fields.add("Content-Security-Policy", content_security_policy);
    const auto body =
        as_json ? policy_page_json(config, proxy::built_in_policy_page(client)) : policy_page_html(config);
    co_await client.send(std::move(head), body);
}

}  // namespace oncegate::idempotency
