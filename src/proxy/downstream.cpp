#include "proxy/downstream.hpp"

#include <fmt/format.h>

#include "base/cidr.hpp"
#include "core/policy/grpc.hpp"
#include "http/field_values.hpp"
#include "http/target.hpp"

namespace oncegate::proxy {

namespace {

/// A gRPC error has the status 200, which a cache could store for a GET. The method of a malformed request is empty.
bool wants_grpc_error(const http::RequestHead& head) {
    return (head.method == "POST" || head.method.empty()) && http::is_grpc(head.fields);
}

std::string policy_page(std::string_view scheme, std::string_view host) {
    constexpr std::string_view path = "/.well-known/idempotency";
    return host.empty() ? std::string(path) : fmt::format("{}://{}{}", scheme, host, path);
}

}  // namespace

Downstream::Downstream(codec::ServerStream& stream, const config::Server& server, const config::Listener& listener,
                       async::OverloadManager& overload, async::ClientId client)
    : Consumer(overload, client), stream_(stream), request_(stream.request()), server_(server) {
    const auto peer = stream.peer();
    peer_.address = peer.address;
    peer_.scheme = peer.encrypted ? "https" : "http";
    // A missing address alone proves nothing, because a TCP peer that has reset the connection also has none.
    const bool is_unix_peer = peer_.address.empty() && !listener.unix_path().empty();
    if (is_unix_peer ? server.trust_unix_peers : base::contains_address(peer_.address, server.trusted_proxies)) {
        peer_.trust = http::Peer::Trust::trusted;
    } else if (is_unix_peer || base::is_loopback(peer_.address)) {
        peer_.trust = http::Peer::Trust::host;
    }
}

void Downstream::use_settings_of(const config::Route& route) {
    // A local proxy may pass on the client's X-Forwarded-Host, which could select other rules of the service.
    if (route.authorize && peer_.trust == http::Peer::Trust::host) peer_.trust = http::Peer::Trust::scheme;
    body_limit_ = route.request_body_limit.value_or(server_.limits.request_body);
    body_idle_ = route.body_idle.value_or(server_.timeouts.body_idle);
}

Task<Result<codec::BodyPart, Rejection>> Downstream::read(std::size_t min_bytes) {
    if (stream_.declared_length().value_or(0) <= body_limit_) {
        auto part = stream_.try_read(min_bytes);
        if (!part && min_bytes == 0) co_return codec::BodyPart();
        if (!part) {
            part = co_await stream_.read(body_idle_, min_bytes);
            if (!has_turn()) co_await wait_turn();
        }
        if (part->has_error() && was_shed())
            co_return rejection(core::ProblemKind::overloaded,
                                "The proxy is overloaded and stopped waiting for the request body. Retry later.");
        if (part->has_error())
            co_return rejection(core::ProblemKind::bad_request, part->error().detail, part->error().status);
        bytes_received_ += (*part)->data.size();
        if (observer_ != nullptr) observer_->on_body((*part)->data, (*part)->last);
        if (bytes_received_ <= body_limit_) co_return **part;
    }
    stream_.close_after_response();
    // An empty `detail` selects the default message, which says that the request was not processed. Use it only if no
    // body data has been read, because data that was read may already have been forwarded.
    const std::string_view detail = bytes_received_ == 0 ? "" : "The request body is larger than this server accepts.";
    co_return rejection(core::ProblemKind::body_too_large, detail);
}

void Downstream::start_response(http::ResponseHead head, codec::BodyLength length, http::Fields trailers) {
    status_ = head.status;
    if (observer_ != nullptr) observer_->on_end(status_);
    if (const auto code = head.fields.find("grpc-status")) grpc_status_ = base::parse_integer<unsigned>(*code);
    http::take_private_mark(head.fields);
    // Only the upstream's own headers can share its response.
    if (cors_ && cors_->is_inherited() && !is_own_response_) cors_->allow_origin.clear();
    if (cors_ && status_ != 101) cors_->apply(head.fields);
    if (trailers.empty()) return stream_.start_response(std::move(head), length);
    stream_.start_response(std::move(head), accepts_trailers() ? std::nullopt : length);
    set_trailers(std::move(trailers));
}

Task<void> Downstream::write_part(codec::BodyPart part) {
    // The source of a body that is sent in parts usually holds the next part too.
    const auto bytes = part.last ? part.data.size() : 2 * part.data.size();
    response_memory_.resize(std::max<std::uint64_t>(response_memory_.size(), bytes));
    return stream_.write(part, server_.timeouts.body_idle);
}

Task<bool> Downstream::run_queued(async::WorkQueue& queue, std::function<void()> job,
                                  std::chrono::milliseconds timeout) {
    const bool has_run = co_await queue.run(std::move(job), timeout, account().client(), &queue_wait_.emplace());
    queue_wait_.reset();
    co_return has_run;
}

void Downstream::end_idle_subscription() {
    if (!is_subscription_) return;
    if (bytes_at_idle_check_ == bytes_transferred()) return interrupt();
    bytes_at_idle_check_ = bytes_transferred();
}

void Downstream::interrupt() {
    if (queue_wait_) return queue_wait_->set();
    if (on_shedding_) return on_shedding_();
    if (status_ == 0) return stream_.cancel();  // The failed read leads to a 503 response.
    stream_.reset();
}

void Downstream::set_trailers(http::Fields trailers) {
    if (const auto code = trailers.find("grpc-status")) grpc_status_ = base::parse_integer<unsigned>(*code);
    stream_.set_trailers(std::move(trailers));
}

Task<void> Downstream::send(http::ResponseHead head, std::string_view body, http::Fields trailers) {
    if (!head.fields.contains("Date")) head.fields.add("Date", http_date_now());
    // Do not send Content-Length: 0 with a 304. In that response, the header would state the size of the cached
    // resource (RFC 9110, section 8.6).
    const auto length = head.status == 304 ? codec::BodyLength() : body.size();
    start_response(std::move(head), length, std::move(trailers));
    return finish(body);
}

Task<void> Downstream::reject(Rejection rejection, const config::Route* route) {
    if (rejection.response && wants_grpc_error(request_)) {
        rejection.problem.status = rejection.response->head.status;
        rejection.response = nullptr;
    }
    mark_own_response();
    if (cors_ && !rejection.response) http::add_field_name(cors_->expose, "Link");
    auto response = rejection.response ? std::move(*rejection.response)
                                       : render(rejection.problem, server_.errors, route, request_, this);
    co_await send(std::move(response.head), response.body);
}

std::string built_in_policy_page(const Downstream& client) { return policy_page(client.scheme(), client.host()); }

codec::BufferedResponse render(const core::Problem& problem, core::ErrorFormat format, const config::Route* route,
                               const http::RequestHead& request, const Downstream* client) {
    if (wants_grpc_error(request)) return {core::grpc_error(problem), {}};
    const auto* policy = route != nullptr && route->policy ? &*route->policy : nullptr;
    auto page = policy != nullptr ? policy->documentation : std::string();
    if (page.empty())
        page = client != nullptr ? built_in_policy_page(*client) : policy_page("http", http::effective_host(request));
    const bool has_templates = policy != nullptr && policy->mode != core::Mode::off;
    auto rendered =
        has_templates ? core::render(problem, page, policy->errors, format) : core::render(problem, page, format);
    return {http::response_head(rendered.status, std::move(rendered.fields)), std::move(rendered.body)};
}

std::string_view http_date_now() {
    thread_local std::int64_t cached_second = -1;
    thread_local std::string cached_text;
    const auto now = base::unix_time_ms() / 1000;
    if (now != cached_second) {
        cached_text = http::http_date(now);
        cached_second = now;
    }
    return cached_text;
}

}  // namespace oncegate::proxy
