// Fuzzes the HTTP/1 request and response parsers. The result must not depend on how the input is split and must match
// an independent parser. The request that is forwarded to the upstream must also be valid.

#include "codec/http1/parser.hpp"
#include "codec/http1/serializer.hpp"
#include "http/message.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"
#include "http1_reference.hpp"

namespace {

using namespace oncegate;
using fuzz::expect;

void check_forwarding(const http::RequestHead& head, codec::BodyLength length) {
    for (const auto trust : {http::Peer::Trust::none, http::Peer::Trust::trusted}) {
        http::Peer peer;
        peer.address = "192.0.2.7";
        peer.trust = trust;
        auto forwarded = http::for_upstream(head, peer, "oncegate-fuzz");
        if (!forwarded.fields.contains("Host")) forwarded.fields.add("Host", "server");  // The proxy does the same.
        codec::http1::Serializer<true> serializer(forwarded, {length, !length});
        const auto buffers = serializer.encode({}, {});
        std::string text(boost::asio::buffer_size(buffers), '\0');
        boost::asio::buffer_copy(boost::asio::buffer(text), buffers);

        const auto received = test::parse_in_segments<true>(text, text.size(), {text.size()});
        expect(received.head_bytes == text.size(), "the forwarded head is valid");
        expect(received.target == forwarded.target && received.fields.size() == forwarded.fields.size() + 1,
               "the serializer adds only the framing field");
        expect(received.length == length, "the forwarded request has the same framing");
        expect(http::has_via_loop(received.fields, "oncegate-fuzz"), "the forwarded request names the proxy in Via");
    }
}

void check_request(std::string_view input) {
    const auto actual = fuzz::parse<true>(input);
    if (actual.state == test::ParseState::bad_head)
        expect(actual.error_status >= 400, "a rejection has an error status");
    if (actual.head_bytes == 0) return;
    expect(!actual.has_repeated_framing, "a request does not repeat its framing");
    const http::RequestHead head{actual.method, actual.target, actual.version, actual.fields};
    const auto parts = http::split_target(head.target);
    expect(!parts.path.empty() && parts.path.size() + parts.query.size() <= head.target.size() + 1,
           "the path and query come from the target");
    http::effective_host(head);
    codec::http1::keeps_alive(head.version, head.fields);
    if (head.method != "CONNECT") check_forwarding(head, actual.length);

    // http-parser supports only a fixed list of methods and some forms of authority, so these are replaced.
    const auto start = head.method + " " + head.target;
    input.remove_prefix(input.find_first_not_of("\r\n"));
    expect(input.starts_with(start), "the method and target are unchanged");
    const auto target = head.target.starts_with('/') ? head.target : "/" + head.target;
    const fuzz::ReferenceMessage reference(HTTP_REQUEST,
                                           "POST " + target + fuzz::without_tabs(input.substr(start.size())));
    expect(reference.target == target, "the targets are equal");
    fuzz::compare(actual, reference);
}

void check_response(std::string_view input) {
    const auto actual = fuzz::parse<false>(input);
    const auto head_response = fuzz::parse<false>(input, {.responds_to_head = true});
    if (actual.head_bytes == 0) return;
    expect(head_response.state == test::ParseState::complete && head_response.body.empty(),
           "a response to HEAD has no body");
    http::for_client({actual.version, actual.status, actual.reason, actual.fields}, "Sun, 06 Nov 1994 08:49:37 GMT");
    // http-parser obeys framing fields even if the status forbids a body.
    if (!http::response_has_body("GET", actual.status))
        return expect(actual == head_response, "the response has no body");

    // http-parser does not merge repeated framing lines, so it receives the head as it was accepted.
    std::string merged(input.substr(0, input.find('\n') + 1));
    for (const auto [name, value] : actual.fields) merged.append(name).append(": ").append(value).append("\r\n");
    merged.append("\r\n").append(input.substr(actual.head_bytes));
    const fuzz::ReferenceMessage reference(HTTP_RESPONSE,
                                           fuzz::without_tabs(actual.has_repeated_framing ? merged : input));
    expect(static_cast<int>(reference.parser.status_code) == actual.status, "the statuses are equal");
    fuzz::compare(actual, reference);
}

}  // namespace

void fuzz::run(std::string_view input) {
    if (input.starts_with("HTTP/")) return check_response(input);
    check_request(input);
}
