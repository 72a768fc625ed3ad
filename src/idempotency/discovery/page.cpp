#include "idempotency/discovery/page.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>
#include <boost/json/serialize.hpp>
#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>
#include <charconv>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "config/coverage.hpp"
#include "core/key/key.hpp"
#include "http/field_values.hpp"
#include "http/target.hpp"
#include "proxy/request_context.hpp"
#include "telemetry/trace_context.hpp"

namespace oncegate::idempotency {

namespace {

struct ExampleRequest {
    http::RequestHead head;
    std::string body;
};

/// Returns keys in the forms that a `key.pattern` commonly requires: a UUID, hexadecimal digits, digits and letters.
std::vector<std::string> example_keys(const core::KeyRule& rule, std::string_view random) {
    std::vector<std::string> keys{fmt::format("{}-{}-4{}-8{}-{}", random.substr(0, 8), random.substr(8, 4),
                                              random.substr(12, 3), random.substr(15, 3), random.substr(18, 12))};
    const auto length = std::min(std::max(random.size(), rule.min_length), rule.max_length);
    for (const std::string_view alphabet : {"0123456789abcdef", "0123456789", "abcdefghijklmnop"}) {
        auto& key = keys.emplace_back();
        for (std::size_t i = 0; i < length; ++i) {
            const char digit = random[i % random.size()];
            key += alphabet[static_cast<std::size_t>(base::is_digit(digit) ? digit - '0' : digit - 'a' + 10) %
                            alphabet.size()];
        }
    }
    return keys;
}

/// Returns a path that matches the route, with "example" for each variable part.
std::string example_path(const http::RouteMatch& match) {
    auto path = match.path.value_or(http::PathPattern()).text();
    if (path.ends_with("/**")) path.replace(path.size() - 2, 2, "example");
    for (auto open = path.find('{'); open != std::string::npos; open = path.find('{'))
        path.replace(open, path.find('}', open) - open + 1, "example");
    return path;
}

/// Sets the member at a JSON pointer (RFC 6901), and creates the objects that contain it.
void set_example_member(boost::json::value& parent, std::string_view pointer, std::string_view text) {
    if (!base::consume(pointer, '/')) {
        parent = text;
        return;
    }
    std::string name(base::take_while(pointer, [](char c) { return c != '/'; }));
    boost::replace_all(name, "~1", "/");
    boost::replace_all(name, "~0", "~");
    set_example_member((parent.is_object() ? parent.get_object() : parent.emplace_object())[name], pointer, text);
}

void add_example_key(ExampleRequest& request, const core::KeyRule& rule, const std::string& key) {
    std::string query, form;
    boost::json::value document = boost::json::object();
    for (const auto& [kind, name] : rule.from.front()) {
        using Kind = core::KeyLocation::Kind;
        if (kind == Kind::header) {
            request.head.fields.set(name, rule.syntax == core::KeySyntax::string ? '"' + key + '"' : key);
        } else if (kind == Kind::json) {
            set_example_member(document, name, key);
        } else {
            auto& pairs = kind == Kind::query ? query : form;
            pairs += fmt::format("{}{}={}", pairs.empty() ? "" : "&",
                                 boost::urls::encode(name, boost::urls::unreserved_chars), key);
        }
    }
    if (!query.empty()) request.head.target += '?' + query;
    request.body = form.empty() ? boost::json::serialize(document) : form;
    if (!request.head.fields.contains("Content-Type"))
        request.head.fields.add("Content-Type",
                                form.empty() ? "application/json" : "application/x-www-form-urlencoded");
}

/// Adds placeholders for the credentials without which the proxy rejects the request.
void add_example_credentials(http::Fields& fields, const config::Route& route) {
    const auto add = [&fields](std::string_view name) {
        if (!fields.contains(name)) fields.add(name, base::iequals(name, "Authorization") ? "Bearer TOKEN" : "VALUE");
    };
    std::string cookies;
    for (const auto& part : route.policy->scope) {
        using Kind = core::ScopePart::Kind;
        if (part.optional) continue;
        if (part.kind == Kind::header) add(part.name);
        if (part.kind == Kind::caller || part.kind == Kind::auth) add("Authorization");
        if (part.kind == Kind::jwt) add(route.jwt->header);
        if (part.kind == Kind::cookie) cookies += fmt::format("{}{}=VALUE", cookies.empty() ? "" : "; ", part.name);
    }
    if (!cookies.empty()) fields.add("Cookie", cookies);
}

ExampleRequest example_request(const config::Route& route, std::string_view authority, const std::string& key) {
    const auto& match = route.match;
    const auto& methods = route.enforced_methods;
    ExampleRequest request;
    request.head.method = std::ranges::count(methods, "POST") > 0 ? "POST" : methods.front();
    request.head.target = example_path(match);
    request.head.fields = match.headers;
    const auto route_host = boost::replace_first_copy(match.host, "*", "www");
    request.head.fields.set("Host", match.matches_host(http::extract_host(authority)) ? authority : route_host);
    add_example_key(request, route.policy->key, key);
    add_example_credentials(request.head.fields, route);
    return request;
}

/// Quotes every argument, because the command repeats the Host header, which can contain `'`, `$` and `;`.
std::string curl_command(const config::Route& route, const ExampleRequest& request, std::string_view scheme,
                         std::string_view authority) {
    const auto& head = request.head;
    auto command =
        fmt::format("curl -i {}{}", head.method == "POST" ? "" : "-X " + base::shell_quoted(head.method) + ' ',
                    base::shell_quoted(fmt::format("{}://{}{}", scheme, authority, head.target)));
    const auto add = [&command](std::string_view option, const std::string& value) {
        command += fmt::format(" \\\n  {} {}", option, base::shell_quoted(value));
    };
    for (const auto field : head.fields) {
        if (field.name == "Host" && field.value == authority) continue;
        add("-H", fmt::format("{}: {}", field.name, route.match.headers.contains(field.name) ? "VALUE" : field.value));
    }
    for (const auto& part : route.policy->scope) {
        if (part.kind == core::ScopePart::Kind::client_cert && !part.optional) add("--cert", "CERTIFICATE.pem");
    }
    add("-d", request.body);
    return command;
}

/// Returns a curl command with a valid key for the first route that allows one, or an empty string if no route does.
/// Routes without `match.headers` are preferred. `scheme` and `authority` are those of the request for the page. The
/// key is derived from `random`, which must be 32 hexadecimal digits. Credentials and the values of `match.headers`
/// appear as placeholders in capital letters. All arguments are quoted for a POSIX shell.
std::string example_command(const config::Config& config, std::string_view scheme, std::string_view authority,
                            std::string_view random) {
    const auto table = config::make_route_table(config);
    std::string fallback;
    for (std::size_t index = 0; index < config.routes.size(); ++index) {
        const auto& route = config.routes[index];
        // A static curl command can neither sign a request nor make a gRPC call.
        if (!route.policy || route.enforced_methods.empty() || route.signature || route.policy->grpc) continue;
        for (const auto& key : example_keys(route.policy->key, random)) {
            const auto request = example_request(route, authority, key);
            const auto selected = table.find(request.head);
            if (!selected || *selected != index || !core::read_key(route.policy->key, request.head, request.body))
                continue;
            if (route.match.headers.empty()) return curl_command(route, request, scheme, authority);
            if (fallback.empty()) fallback = curl_command(route, request, scheme, authority);
        }
    }
    return fallback;
}

constexpr std::string_view page_path = "/.well-known/idempotency";

/// Allows only inline styles, so that injected markup cannot run scripts or load resources.
constexpr std::string_view content_security_policy =
    "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The weight of one media type in an Accept header.
struct MediaPreference {
    double weight = 0;
    int specificity = 0;  ///< 0: no match, 1: */*, 2: type/*, 3: exact match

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

/// Each response has its own example key, so that one reader does not receive the response to another's example.
std::string html_with_example(const proxy::Downstream& client, const config::Config& config) {
    const auto host = client.host();
    const auto example =
        example_command(config, client.scheme(), host.empty() ? "localhost" : host, telemetry::random_hex(16));
    return policy_page_html(config, example);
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
    http::ResponseHead head;
    head.status = 200;
    head.reason = "OK";
    head.fields.add("Content-Type", as_json ? "application/json" : "text/html; charset=utf-8");
    head.fields.add("Cache-Control", as_json ? "max-age=60" : "private, max-age=60");
    head.fields.add("Vary",
                    client.request().fields.contains("X-Forwarded-Host") ? "Accept, X-Forwarded-Host" : "Accept");
    head.fields.add("X-Content-Type-Options", "nosniff");
    if (!as_json) head.fields.add("Content-Security-Policy", content_security_policy);
    const auto body =
        as_json ? policy_page_json(config, proxy::built_in_policy_page(client)) : html_with_example(client, config);
    co_await client.send(std::move(head), body);
}

}  // namespace oncegate::idempotency
