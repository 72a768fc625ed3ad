#include "server/dispatcher.hpp"

#include <fmt/format.h>

#include <utility>

#include "async/counters.hpp"
#include "base/text/ascii.hpp"
#include "core/key/source.hpp"
#include "http/routing/location.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"
#include "idempotency/handler.hpp"
#include "proxy/filters/cors.hpp"
#include "proxy/filters/forward_auth.hpp"
#include "proxy/filters/signature_auth.hpp"
#include "proxy/passthrough.hpp"
#include "proxy/request_log.hpp"
#include "proxy/routing.hpp"
#include "server/policy_page.hpp"

namespace oncegate::server {

namespace {

/// Browsers keep about 180 cookies for each site.
constexpr std::size_t max_list_members = 1'000;
/// The headers, besides Cookie, whose members the proxy examines one by one.
constexpr auto list_headers =
    std::to_array<std::string_view>({"Access-Control-Request-Headers", "Authorization", "Content-Encoding", "Forwarded",
                                     "Via", "X-Forwarded-Client-Cert", "X-Forwarded-For"});

/// A head within the size limit can have tens of thousands of members, which would take milliseconds to examine.
bool has_too_many_list_members(const http::Fields& fields) {
    std::size_t members = 0;
    for (const auto field : fields) {
        const auto count = [&](char c) { return base::count_up_to(field.value, c, max_list_members); };
        if (base::iequals(field.name, "Cookie")) {
            members += 1 + count(';');
        } else if (std::ranges::any_of(list_headers, [&](auto name) { return base::iequals(field.name, name); })) {
            members += 1 + count(',') + count(';');
        }
        if (members > max_list_members) return true;
    }
    return false;
}

/// The limit on the values of Connection and Upgrade together. Routing reads them once for each reading of the path.
constexpr std::size_t max_connection_option_bytes = 1024;

std::size_t connection_option_bytes(const http::Fields& fields) {
    std::size_t bytes = 0;
    if (!fields.contains("Connection") && !fields.contains("Upgrade")) return bytes;
    for (const auto field : fields) {
        if (base::iequals(field.name, "Connection") || base::iequals(field.name, "Upgrade"))
            bytes += field.value.size();
    }
    return bytes;
}

/// Returns true for an OPTIONS request that must not be forwarded (RFC 9110, section 7.6.2).
bool is_final_recipient(const http::RequestHead& head) {
    return head.method == "OPTIONS" &&
           base::parse_integer<unsigned>(head.fields.find("Max-Forwards").value_or("")) == 0U;
}

using async::Resource;
using core::ProblemKind;
using proxy::rejection;

/// The estimated memory of a request's coroutine frames before it is admitted, and the increase afterwards.
constexpr std::uint64_t received_request_bytes = 8U << 10;
constexpr std::uint64_t admitted_request_bytes = 12U << 10;

std::uint64_t head_bytes(const http::RequestHead& head) { return head.target.size() + head.fields.memory_bytes(); }

/// Sets the method and path of an invalid request. Input of another form is omitted, because it may be part of a body.
void set_request_line(telemetry::RequestInfo& info, codec::RequestLine line) {
    const bool is_plausible = base::is_token(line.method) && line.target.starts_with('/');
    info.method = is_plausible ? line.method : "";
    info.path = is_plausible ? line.target.substr(0, line.target.find_first_of("?#")) : "";
}

/// The state of one request. It keeps the configuration with which the request started.
class ActiveRequest {
 public:
    ActiveRequest(Worker& worker, std::size_t listener, async::Consumer& connection, ConnectionRequests& requests,
                  codec::ServerStream& stream)
        : engine_(worker.engine),
          process_(worker.process),
          worker_config_(worker.config),
          listener_(config_.server.listeners[listener]),
          connection_(connection),
          requests_(requests),
          client_(stream, config_.server, listener_, worker.overload, connection.account().client()) {
        info_.tracing = telemetry::begin_trace(head_.fields, config_.tracing);
        info_.client = client_.address();
        if (info_.client != client_.peer().address) client_.account().move_to(process_.client_at(info_.client));
        // The head is already in memory, so it also counts if the request is refused.
        client_.account().add(Resource::memory, received_request_bytes + head_bytes(head_));
        requests_.active.push_back(&client_);
        connection_.note_progress();
    }
    ~ActiveRequest() {
        std::erase(requests_.active, &client_);
        if (client_.is_protected()) requests_.has_unrepeatable_response = true;
        connection_.note_progress();
    }

    /// Returns the task that produces the response.
    Task<void> dispatch(bool is_client_accepted) {
        if (!is_client_accepted) {
            // After a 421, a client may repeat the request on a new connection (RFC 9110, section 15.5.20).
            return reject(rejection(ProblemKind::bad_request,
                                    "This connection has no valid client certificate. The request was not forwarded. "
                                    "Send it on a new connection.",
                                    421));
        }
        if (auto admitted = admit(); !admitted) return reject(std::move(admitted).error());
        info_.outcome = telemetry::Outcome::passthrough;
        if (listener_.https_redirect != 0 && client_.scheme() != "https") return redirect_to_https();
        if (is_final_recipient(head_)) return client_.send(http::response_head(200), {});
        if (is_policy_page_request(head_) && !config_.store.is_none()) return send_policy_page(client_, config_);

        const auto preflight = routing::preflight_route(router(), head_);
        bool has_form_method = false;
        auto index = preflight ? *preflight : find_route(has_form_method);
        if (!index) return reject(std::move(index).error());
        const auto& request = context_.emplace(process_, *worker_config_, client_, info_, *index);
        info_.route = request.route.name;
        client_.use_settings_of(request.route);
        if (!http::is_safe_method(head_.method))
            client_.set_observer(observer_.emplace(process_.writes, request.route, head_, info_, request.metrics(),
                                                   !config_.store.is_none()));
        if (request.route.sets_forwarding_headers()) report_untrusted_peer();
        in_flight_ = async::CounterGuard(&request.metrics().in_flight);
        proxy::log_request_start(process_, head_, info_);
        if (preflight) return proxy::respond_to_preflight(client_, router(), request.route);
        // A forwarded preflight concerns a route without `cors`, so the origins of this route must not approve it.
        if (!request.route.cors || !http::preflight_method(head_))
            client_.set_cors(proxy::cors_fields(process_, client_, request.route));
        // Most requests need no check, and then no further coroutine.
        const bool needs_checks = request.route.authorize || request.route.signature || has_form_method;
        return needs_checks ? check_and_respond(has_form_method) : respond();
    }

    /// Rejects a request that has not been passed to a route's handler. If the request matches a route, the response
    /// still uses that route's error format and CORS headers.
    Task<void> reject(proxy::Rejection error) {
        info_.outcome = telemetry::Outcome::rejected;
        info_.rejection = core::client_message(error.problem);
        const auto index = router().table().find(head_);
        const auto* route = index && !head_.method.empty() ? &config_.routes[*index] : nullptr;
        if (route != nullptr) client_.set_cors(proxy::cors_fields(process_, client_, *route));
        return client_.reject(std::move(error), route);
    }

    void mark_aborted() {
        if (info_.attempt > 0) info_.outcome = telemetry::Outcome::outcome_unknown;
        info_.rejection = "The request was aborted by a shutdown or an internal error.";
    }

    void log() {
        if (observer_) observer_->on_end(0);
        in_flight_ = {};
        if (client_.was_shed() && !client_.is_abandoned()) {
            if (info_.rejection.empty()) info_.rejection = "The proxy is overloaded and ended this stalled request.";
            process_.log.warn_throttled(
                "overload", fmt::format("ended a stalled request of {}, which held more than its share", info_.client));
        }
        proxy::log_request_end(process_, config_, head_, &client_, info_);
        process_.metrics.count_request(context_ ? context_->metrics() : process_.metrics.unmatched(), info_);
        if (head_.method.empty()) set_request_line(info_, client_.stream().discarded_line());
        process_.recent.add(info_);
    }

 private:
    const routing::Router& router() const { return worker_config_->snapshot().router(); }

    proxy::Rejection close_after(proxy::Rejection error) {
        client_.stream().close_after_response();
        return error;
    }

    proxy::Rejection refuse(Resource resource) {
        process_.count_refusal(resource, info_.client);
        return close_after(rejection(ProblemKind::overloaded));
    }

    Result<void, proxy::Rejection> admit() {
        if (process_.draining) {
            return close_after(
                rejection(ProblemKind::overloaded,
                          "The proxy is shutting down and did not forward the request. Retry with the same key."));
        }
        // The head is copied for the upstream and for the store.
        if (!client_.try_admit(Resource::memory, admitted_request_bytes + 2 * head_bytes(head_)))
            return refuse(Resource::memory);
        if (!client_.try_admit(Resource::requests, 1)) return refuse(Resource::requests);
        if (head_bytes(head_) > max_list_members && has_too_many_list_members(head_.fields)) {
            return close_after(
                rejection(ProblemKind::head_too_large,
                          fmt::format("The request has more than {} cookies and other members of header lists.",
                                      max_list_members)));
        }
        if (connection_option_bytes(head_.fields) > max_connection_option_bytes) {
            return close_after(
                rejection(ProblemKind::head_too_large, "The Connection and Upgrade headers together exceed 1 KiB."));
        }
        if (const auto expect = head_.fields.combined("Expect"); expect && !base::iequals(*expect, "100-continue")) {
            return rejection(ProblemKind::bad_request, "The only supported value of the Expect header is 100-continue.",
                             417);
        }
        if (http::is_unsupported_method(head_.method))
            return close_after(rejection(ProblemKind::bad_request, head_.method + " is not supported.", 501));
        // Close the connection: a client that sent "head" instead of "HEAD" may not expect the error response's body.
        if (const auto method = http::find_miscased_method(head_.method, router().table().methods()); !method.empty()) {
            return close_after(
                rejection(ProblemKind::bad_request, fmt::format("Methods are case-sensitive: send {}.", method)));
        }
        if (http::has_via_loop(head_.fields, process_.pseudonym)) {
            return rejection(
                ProblemKind::bad_request,
                "Forwarding loop: this proxy has already forwarded the request. If the upstream's platform routes by "
                "Host, add --rewrite-host to oncegate proxy, or set host: upstream on each route.",
                508);
        }
        return {};
    }

    void report_untrusted_peer() const {
        if (!http::has_untrusted_report(client_.peer(), head_)) return;
        const auto address = client_.peer().address;
        process_.log.warn_throttled(
            "untrusted proxy",
            fmt::format("replaced the X-Forwarded-Proto or X-Forwarded-Host of {}; if that peer is your proxy, add it "
                        "to server.trusted_proxies",
                        address.empty() ? "unix" : address));
    }

    /// Responds with 308, after which a client repeats the same method and body (RFC 9110, section 15.4.9).
    Task<void> redirect_to_https() {
        const auto location = http::https_location(head_, listener_.https_redirect);
        if (!location) return reject(rejection(ProblemKind::bad_request, "Send this request over HTTPS."));
        const auto host = http::extract_host(http::effective_host(head_));
        if (std::ranges::none_of(config_.routes, [&](const auto& route) { return route.match.matches_host(host); }))
            return reject(rejection(ProblemKind::no_route));
        report_untrusted_peer();
        return client_.send(http::response_head(308, {{"Location", *location}}), {});
    }

    routing::RequestDetails details() const {
        const auto length = client_.stream().declared_length();
        return {client_.peer().trust >= http::Peer::Trust::host,
                !length || *length > proxy::UpstreamRequest::max_inline_bytes};
    }

    proxy::Rejection variant_rejection(const routing::Bypass& bypass) const {
        const auto message = bypass.operator_message();
        if (http::split_target(head_.target).path.contains("//")) {
            process_.log.warn_throttled("rejected a request with a double slash in its path",
                                        message + " If the client's base URL ends with a slash, remove that slash.");
        } else {
            process_.log.warn_throttled("rejected a request variant (see match.exact, match.headers and rewrite)",
                                        message);
        }
        return rejection(ProblemKind::bad_request, bypass.reason);
    }

    /// Sets `has_form_method` if a `_method` field in the body could select a route with more protection.
    Result<std::size_t, proxy::Rejection> find_route(bool& has_form_method) {
        if (client_.stream().declared_length() == 0U)
            announced_route_ = routing::announced_route(router(), head_, proxy::inherits_cors);
        auto* needs_form = client_.stream().declared_length() == 0U ? nullptr : &has_form_method;
        auto [index, bypass] = proxy::find_forwarding_route(router(), head_, announced_route_, details(), needs_form);
        if (bypass) return variant_rejection(*bypass);
        if (index) return *index;
        if (index.error() == http::RouteTable::Miss::none) return rejection(ProblemKind::no_route);
        // The message omits the path, which can contain a credential.
        process_.log.warn_throttled(
            "rejected an ambiguous path",
            "its route depends on how %2F, a backslash or a NUL is decoded; if IDs contain these characters, replace a "
            "pattern such as /invoices/{id}/pay with /invoices/**, but only if its policy suits every handler there; "
            "with receipts, each handler must call once()");
        return close_after(rejection(ProblemKind::bad_request,
                                     "The path is ambiguous: it contains an encoded separator, a backslash or a NUL."));
    }

    Task<void> check_and_respond(bool has_form_method) {
        info_.outcome = telemetry::Outcome::rejected;
        Result<void, proxy::Rejection> passed;
        if (context_->route.authorize) passed = co_await proxy::authorize(*context_);
        if (passed && has_form_method) passed = co_await check_form();
        if (passed && context_->route.signature) passed = co_await check_signature();
        if (!passed) co_return co_await context_->reject(std::move(passed).error());
        co_await respond();
    }

    Task<Result<void, proxy::Rejection>> check_form() {
        std::optional<std::string> methods;
        const auto search = [&](std::string_view bytes) { methods = core::form_methods(head_, bytes); };
        auto searched = co_await buffered_body().read();
        if (searched) searched = co_await body_->inspect(search);
        if (!searched || methods == "") co_return searched;
        if (!methods) {
            const routing::Bypass unreadable{
                "The form may contain a method override that cannot be read. Send it uncompressed and in UTF-8."};
            co_return variant_rejection(unreadable);
        }
        auto overridden = head_;
        overridden.fields.add("X-HTTP-Method-Override", *methods);
        const auto bypass = routing::find_bypass(router(), context_->route_index, overridden, details());
        if (bypass) co_return variant_rejection(*bypass);
        co_return searched;
    }

    Task<Result<void, proxy::Rejection>> check_signature() {
        auto verified = co_await proxy::authenticate_sender(*context_, buffered_body());
        // The method is not signed, so a captured message must not avoid the policy by changing it.
        const auto& policy = context_->route.policy;
        if (verified && http::is_safe_method(head_.method) && body_->size() > 0 && policy &&
            policy->mode == core::Mode::enforce)
            co_return rejection(ProblemKind::bad_request, "A signed request with a safe method must not have a body.");
        co_return verified;
    }

    /// Passes a request that has passed all checks to its handler.
    Task<void> respond() {
        const auto& route = context_->route;
        base::require(!route.signature || context_->signed_payload, "a request must be verified before it is handled");
        const bool is_signed_write = route.signature && route.policy && route.policy->mode != core::Mode::off &&
                                     !http::is_safe_method(head_.method);
        if (announced_route_) return proxy::forward_preflight(*context_, config_.routes[*announced_route_]);
        if (is_signed_write || proxy::is_enforced(route, head_.method))
            return idempotency::handle(engine_, *context_, body_ ? &*body_ : nullptr);
        if (proxy::expects_deduplication(router(), head_)) context_->report_unprotected();
        return proxy::passthrough(*context_, body_ && client_.stream().declared_length() != 0U ? &*body_ : nullptr);
    }

    proxy::BufferedBody& buffered_body() { return body_ ? *body_ : body_.emplace(*context_); }

    idempotency::Engine& engine_;
    proxy::ProcessContext& process_;
    std::shared_ptr<proxy::WorkerConfig> worker_config_;
    const config::Config& config_ = worker_config_->config();
    const config::Listener& listener_;
    async::Consumer& connection_;
    ConnectionRequests& requests_;  ///< The requests of the connection, which include this one.
    proxy::Downstream client_;
    const http::RequestHead& head_ = client_.request();
    telemetry::RequestInfo info_;
    async::CounterGuard in_flight_;
    std::optional<proxy::RequestContext> context_;
    std::optional<observe::Observer> observer_;
    std::optional<proxy::BufferedBody> body_;     ///< Set if the body had to be read before the request was handled.
    std::optional<std::size_t> announced_route_;  ///< Set for the preflight of a keyed request.
};

}  // namespace

codec::ServerLimits Dispatcher::limits() const {
    const auto& server = worker_.config->config().server;
    return {server.limits.request_head, server.timeouts.head,        server.timeouts.keep_alive,
            server.timeouts.body_idle,  server.limits.min_body_rate, server.timeouts.body_idle};
}

Task<void> Dispatcher::handle(codec::ServerStream& stream) {
    ActiveRequest request(worker_, listener_, connection_, requests_, stream);
    try {
        co_await request.dispatch(accepts_client_());
    } catch (...) {
        // Requests that the drain timeout aborts must also appear in the access log.
        request.mark_aborted();
        request.log();
        throw;
    }
    request.log();
}

Task<void> Dispatcher::reject(codec::ServerStream& stream, codec::StreamError error) {
    auto kind = ProblemKind::bad_request;
    if (error.status == 431) kind = ProblemKind::head_too_large;
    if (error.status == 503) kind = ProblemKind::overloaded;
    ActiveRequest request(worker_, listener_, connection_, requests_, stream);
    co_await request.reject(rejection(kind, error.detail, error.status));
    request.log();
}

void Dispatcher::on_refused(codec::RequestLine line, std::string_view reason) {
    telemetry::RequestInfo info;
    set_request_line(info, line);
    info.rejection = reason;
    worker_.process.recent.add(info);
}

}  // namespace oncegate::server
