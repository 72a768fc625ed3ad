// Heads of requests and responses. Another parser must read what is accepted here, and see the same message: two
// readings of one message are how requests are smuggled. What goes on to the upstream must be acceptable in its turn.

#include <boost/beast/http/empty_body.hpp>
#include <boost/beast/http/parser.hpp>
#include <string>

#include "fuzz.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"

namespace {

using namespace oncegate;
namespace http = boost::beast::http;
using Kind = http::Framing::Kind;

std::string_view view(boost::beast::string_view text) { return {text.data(), text.size()}; }

/// Reads the head as Beast does; its own limits are not the subject. False when it is not Beast's to judge: it knows no
/// later minor versions (RFC 9110 §2.5), and refuses a Connection or Upgrade that names nothing.
template <class Parser>
bool read_by_beast(Parser& parser, std::string_view raw) {
    parser.header_limit(1U << 30);
    parser.body_limit(boost::none);
    boost::beast::error_code error;
    parser.put(boost::asio::const_buffer(raw.data(), raw.size()), error);
    if (error == http::error::bad_version || error == http::error::bad_value) return false;
    fuzz::expect(parser.is_header_done(), "another parser accepts the head");
    return true;
}

template <class Message>
void compare(const http::Fields& fields, const http::Framing& framing, const Message& message) {
    const auto lines = static_cast<std::size_t>(std::distance(message.begin(), message.end()));
    fuzz::expect(lines == fields.size(), "another parser sees as many field lines");
    fuzz::expect(message.chunked() == (framing.kind == Kind::chunked), "another parser agrees on chunked");
    if (framing.kind == Kind::length) {
        const auto length = std::to_string(framing.bytes);
        const auto declared = view(message[http::field::content_length]);
        fuzz::expect(declared.ends_with(length), "another parser sees the same length");
    }
}

/// As net/message_writer writes it.
std::string written(const http::RequestHead& head, const http::Framing& framing) {
    std::string out = head.method + " " + head.target + " HTTP/1.1\r\n";
    for (const auto field : head.fields) out.append(field.name).append(": ").append(field.value).append("\r\n");
    if (framing.kind == Kind::length) out += "Content-Length: " + std::to_string(framing.bytes) + "\r\n";
    if (framing.kind == Kind::chunked) out += "Transfer-Encoding: chunked\r\n";
    return out + "\r\n";
}

void pass_on(const http::RequestHead& head, const http::Framing& framing) {
    for (const auto trust : {http::Peer::Trust::none, http::Peer::Trust::trusted}) {
        http::Peer peer;
        peer.address = "192.0.2.7";
        peer.trust = trust;
        auto onward = http::for_upstream(head, peer, "oncegate-fuzz");
        if (!onward.fields.contains("Host")) onward.fields.add("Host", "server");  // as proxy/request does
        const auto raw = written(onward, framing);
        const auto again = http::parse_request_head(raw);
        fuzz::expect(again.has_value(), "what goes to the upstream is a valid head");
        fuzz::expect(again->target == onward.target && again->fields.size() >= onward.fields.size(),
                     "what goes to the upstream is read as it was meant");
        const auto framed = http::request_framing(*again);
        fuzz::expect(framed.has_value() && *framed == framing, "the upstream sees the end of the message where it is");
        fuzz::expect(http::has_via_loop(again->fields, "oncegate-fuzz"),
                     "the upstream is told who passed the request on");
    }
}

void request(std::string_view raw) {
    const auto head = http::parse_request_head(raw);
    if (!head) return fuzz::expect(head.error().status >= 400, "a refused request has a status");
    const auto parts = http::split_target(head->target);
    fuzz::expect(!parts.path.empty() && parts.path.size() + parts.query.size() <= head->target.size() + 1,
                 "a target has a path, and no more than itself");
    http::effective_host(*head);
    http::keeps_alive(head->version, head->fields);
    const auto framing = http::request_framing(*head);
    if (!framing) return fuzz::expect(framing.error().status >= 400, "a refused framing has a status");

    if (head->method != "CONNECT") pass_on(*head, *framing);

    http::request_parser<http::empty_body> beast;
    if (!read_by_beast(beast, raw)) return;
    fuzz::expect(view(beast.get().method_string()) == head->method, "another parser sees the same method");
    fuzz::expect(view(beast.get().target()) == head->target, "another parser sees the same target");
    compare(head->fields, *framing, beast.get());
}

void response(std::string_view raw) {
    const auto head = http::parse_response_head(raw);
    if (!head) return fuzz::expect(head.error().status == 502, "a refused response is the upstream's fault");
    const auto framing = http::response_framing("GET", *head);
    fuzz::expect(http::response_framing("HEAD", *head).has_value(), "a response to HEAD has no content to be framed");
    http::for_client(*head, "Sun, 06 Nov 1994 08:49:37 GMT");
    if (!framing || framing->kind == Kind::none) return;

    const bool has_reason = raw[std::string_view("HTTP/1.1 200").size()] == ' ';
    if (!has_reason) return;  // many servers leave out the space, and Beast insists on it

    http::response_parser<http::empty_body> beast;
    if (!read_by_beast(beast, raw)) return;
    fuzz::expect(beast.get().result_int() == static_cast<unsigned>(head->status),
                 "another parser sees the same status");
    compare(head->fields, *framing, beast.get());
}

}  // namespace

void fuzz::run(std::string_view input) {
    // The reader hands over what ends with the first empty line, and no head without one.
    const auto end = input.find("\r\n\r\n");
    if (end == std::string_view::npos) return;
    const auto raw = input.substr(0, end + 4);
    if (raw.starts_with("HTTP/")) return response(raw);
    request(raw);
}
