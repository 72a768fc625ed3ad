#include "cli/demo/payments.hpp"

#include <algorithm>
#include <boost/json.hpp>
#include <utility>

#include <fmt/format.h>
#include <optional>
#include "base/text/ascii.hpp"
#include "core/policy/problem.hpp"
#include "http/field_values.hpp"
#include "http/form/form.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

constexpr std::size_t history_max = 10'000;
constexpr std::size_t list_max = 20;
constexpr std::int64_t max_delay_ms = 60'000;
constexpr std::string_view payments_path = "/v1/payments";

DemoResponse demo_response(int status, std::string_view content_type, std::string body) {
    DemoResponse out;
    out.head.status = status;
    out.head.reason = http::reason_phrase(status);
    out.head.fields.add("Content-Type", content_type);
    out.body = std::move(body);
    return out;
}

DemoResponse demo_response(int status, const json::value& body) {
    return demo_response(status, "application/json", json::serialize(body) + "\n");
}

DemoResponse demo_error(int status, std::string_view message) {
    const json::object error{{"type", "demo_error"}, {"message", message}};
    return demo_response(status, json::object{{"error", error}});
}

/// Returns the value of `name` in a query or URL-encoded body. The demo's parameters need no percent-decoding.
std::optional<std::string_view> parameter(std::string_view pairs, std::string_view name) {
    if (pairs.starts_with('?')) pairs.remove_prefix(1);
    http::UrlencodedReader reader(pairs);
    for (http::UrlencodedPair pair; reader.next(pair);) {
        if (pair.name == name) return pair.value;
    }
    return std::nullopt;
}

/// Parses the body of a payment request, which is a JSON object or a URL-encoded form. If the body is invalid, the
/// returned object lacks the required members, so the caller's validation rejects it.
json::object parse_order(const http::RequestHead& head, std::string_view body) {
    if (base::to_lower(head.fields.find("Content-Type").value_or("")).starts_with("application/json")) {
        boost::system::error_code error;
        auto parsed = json::parse(body, error);
        return parsed.is_object() ? std::move(parsed.get_object()) : json::object();
    }
    json::object order;
    if (const auto amount = base::parse_integer<std::int64_t>(parameter(body, "amount").value_or("")))
        order["amount"] = *amount;
    if (const auto currency = parameter(body, "currency")) order["currency"] = *currency;
    return order;
}

}  // namespace

DemoResponse DemoPayments::handle(const http::RequestHead& head, std::string_view body, std::int64_t unix_seconds) {
    const auto [path, query] = http::split_target(head.target);
    DemoResponse out;
    if (head.method == "GET" || head.method == "HEAD")
        out = get(path);
    else if (head.method == "POST")
        out = post(head, path, query, body);
    else
        out = demo_error(404, "no such operation");
    out.head.fields.add("Date", http::http_date(unix_seconds));
    return out;
}

DemoResponse DemoPayments::get(std::string_view path) const {
    if (path == "/healthz") return demo_response(200, json::object{{"status", "ok"}});
    if (path == "/count") return counts();
    if (path == payments_path) return list_payments();
    if (!path.starts_with("/v1/payments/")) return demo_error(404, "no such resource");
    const json::value id(path.substr(payments_path.size() + 1));
    const auto found = std::ranges::find_if(payments_, [&](const auto& payment) { return payment.at("id") == id; });
    return found == payments_.end() ? demo_error(404, "no such payment") : demo_response(200, *found);
}

DemoResponse DemoPayments::post(const http::RequestHead& head, std::string_view path, std::string_view query,
                                std::string_view body) {
    if (path == payments_path) return create_payment(head, body);
    if (path == "/v1/slow") {
        const auto ms = base::parse_integer<std::int64_t>(parameter(query, "ms").value_or("1000")).value_or(1000);
        auto out = demo_response(200, json::object{{"execution", execute(head)}, {"waited_ms", ms}});
        out.delay = std::chrono::milliseconds(std::clamp<std::int64_t>(ms, 0, max_delay_ms));
        return out;
    }
    if (path == "/v1/fail") {
        const auto status = base::parse_integer<std::int64_t>(parameter(query, "status").value_or("500")).value_or(0);
        if (status < 400 || status > 599) return demo_error(400, "status must be from 400 to 599");
        return demo_error(static_cast<int>(status), fmt::format("simulated failure in execution {}", execute(head)));
    }
    if (path == "/v1/echo") {
        execute(head);
        return demo_response(200, "application/octet-stream", std::string(body));
    }
    return demo_error(404, "no such operation");
}

DemoResponse DemoPayments::create_payment(const http::RequestHead& head, std::string_view body) {
    auto order = parse_order(head, body);
    const auto amount = order["amount"].is_int64() ? order["amount"].get_int64() : 0;
    if (amount <= 0 || !order["currency"].is_string())
        return demo_error(400, "a payment requires a positive amount and a currency");

    const auto execution = execute(head);
    const auto id = fmt::format("pay_{}", ++created_);
    json::object payment{{"id", id}, {"amount", amount}, {"currency", order["currency"]}, {"execution", execution}};
    auto out = demo_response(201, payment);
    out.head.fields.add("Location", fmt::format("{}/{}", payments_path, id));
    // The demo sends two Set-Cookie headers to show that the proxy keeps them separate when it replays the response.
    out.head.fields.add("Set-Cookie", fmt::format("last_payment={}; Path=/; HttpOnly", id));
    out.head.fields.add("Set-Cookie", fmt::format("execution={}; Path=/", execution));
    payments_.push_back(std::move(payment));
    if (payments_.size() > history_max) payments_.pop_front();
    return out;
}

DemoResponse DemoPayments::list_payments() const {
    json::array latest;
    for (auto payment = payments_.rbegin(); payment != payments_.rend() && latest.size() < list_max; ++payment)
        latest.emplace_back(*payment).get_object().erase("execution");
    return demo_response(200, json::object{{"count", created_}, {"latest", std::move(latest)}});
}

DemoResponse DemoPayments::counts() const {
    json::object by_key;
    for (const auto& [key, count] : executions_by_key_) by_key[key] = count;
    return demo_response(200, json::object{{"executions", executions_}, {"by_key", std::move(by_key)}});
}

std::uint64_t DemoPayments::execute(const http::RequestHead& head) {
    if (const auto key = head.fields.find("Idempotency-Key")) {
        const auto [entry, is_new] = executions_by_key_.try_emplace(std::string(*key), 0);
        ++entry->second;
        if (is_new) keys_in_order_.emplace_back(*key);
        if (keys_in_order_.size() > history_max) {
            executions_by_key_.erase(keys_in_order_.front());
            keys_in_order_.pop_front();
        }
    }
    return ++executions_;
}

}  // namespace oncegate::cli
