#include "proxy/downstream.hpp"

#include <fmt/format.h>

#include "http/target.hpp"
#include "proxy/date.hpp"

namespace oncegate::proxy {

Downstream::Downstream(codec::ServerStream& stream, const config::Server& server)
    : stream_(stream), request_(stream.request()), server_(server) {
    const auto peer = stream.peer();
    peer_.address = peer.address;
    peer_.scheme = peer.encrypted ? "https" : "http";
    if (base::contains_address(peer_.address, server.trusted_proxies)) peer_.trust = http::Peer::Trust::trusted;
}

Task<Result<codec::BodyPart, Rejection>> Downstream::read(std::size_t min_bytes) {
    const auto limit = server_.limits.request_body;
    if (stream_.declared_length().value_or(0) <= limit) {
        auto part = stream_.try_read(min_bytes);
        if (!part) part = co_await stream_.read(server_.timeouts.body_idle, min_bytes);
        if (part->has_error())
            co_return rejection(core::ProblemKind::bad_request, part->error().detail, part->error().status);
        bytes_received_ += (*part)->data.size();
        if (bytes_received_ <= limit) co_return **part;
    }
    stream_.close_after_response();
    // An empty `detail` selects the default message, which says that the request was not processed. Use it only if no
    // body data has been read, because data that was read may already have been forwarded.
    const std::string_view detail = bytes_received_ == 0 ? "" : "The request body is larger than this server accepts.";
    co_return rejection(core::ProblemKind::body_too_large, detail);
}

void Downstream::start_response(http::ResponseHead head, codec::BodyLength length) {
    status_ = head.status;
    if (cors_ && status_ != 101) cors_->apply(head.fields);
    stream_.start_response(std::move(head), length);
}

Task<void> Downstream::send(http::ResponseHead head, std::string_view body) {
    if (!head.fields.contains("Date")) head.fields.add("Date", http_date_now());
    // Do not send Content-Length: 0 with a 304. In that response, the header would state the size of the cached
    // resource (RFC 9110, section 8.6).
    const auto length = head.status == 304 ? codec::BodyLength() : body.size();
    start_response(std::move(head), length);
    return finish(body);
}

Task<void> Downstream::reject(Rejection rejection, const config::Route* route) {
    auto response = rejection.response ? std::move(*rejection.response) : render(rejection.problem, route, *this);
    co_await send(std::move(response.head), response.body);
}

std::string built_in_policy_page(const Downstream& client) {
    constexpr std::string_view path = "/.well-known/idempotency";
    const auto host = http::effective_host(client.request());
    return host.empty() ? std::string(path) : fmt::format("{}://{}{}", client.scheme(), host, path);
}

codec::BufferedResponse render(const core::Problem& problem, const config::Route* route, const Downstream& client) {
    const auto* policy = route != nullptr && route->policy ? &*route->policy : nullptr;
    const auto page =
        policy != nullptr && !policy->documentation.empty() ? policy->documentation : built_in_policy_page(client);
    const bool has_format = policy != nullptr && policy->mode != core::Mode::off;
    auto rendered = has_format ? core::render(problem, page, policy->errors) : core::render(problem, page);
    return {http::response_head(rendered.status, std::move(rendered.fields)), std::move(rendered.body)};
}

}  // namespace oncegate::proxy
