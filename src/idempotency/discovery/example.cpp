#include "idempotency/discovery/example.hpp"

#include <fmt/format.h>

#include <boost/algorithm/string/replace.hpp>
#include <boost/json/serialize.hpp>
#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>

#include "base/text/ascii.hpp"
#include "config/coverage.hpp"
#include "core/key/key.hpp"
#include "http/target.hpp"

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

/// The reader of the page will run the command, and the Host header that it repeats can contain `'`, `$` and `;`.
std::string shell_quoted(const std::string& text) {
    return '\'' + boost::replace_all_copy(text, "'", R"('\'')") + '\'';
}

std::string curl_command(const config::Route& route, const ExampleRequest& request, std::string_view scheme,
                         std::string_view authority) {
    const auto& head = request.head;
    auto command = fmt::format("curl -i {}{}", head.method == "POST" ? "" : "-X " + shell_quoted(head.method) + ' ',
                               shell_quoted(fmt::format("{}://{}{}", scheme, authority, head.target)));
    const auto add = [&command](std::string_view option, const std::string& value) {
        command += fmt::format(" \\\n  {} {}", option, shell_quoted(value));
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

}  // namespace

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

}  // namespace oncegate::idempotency
