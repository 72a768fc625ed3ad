// Tests for protocol upgrade requests and responses (RFC 9110, section 7.8).

#include "http/routing/connection_options.hpp"

#include "http/routing/rewrite.hpp"
#include "support/catch.hpp"

namespace routing_upgrade_test {

using namespace oncegate::http;

namespace {

RequestHead request(Fields fields) {
    RequestHead head;
    head.method = "GET";
    head.target = "/ws";
    head.fields = std::move(fields);
    return head;
}

RequestHead websocket(std::string_view protocols = "websocket", std::string_view connection = "keep-alive, Upgrade") {
    return request({{"Host", "a"},
                    {"Connection", connection},
                    {"Upgrade", protocols},
                    {"HTTP2-Settings", "AAMAAABkAARAAAAAAAIAAAAA"},
                    {"Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="}});
}

Fields upstream_fields(const RequestHead& head, Upgrade upgrade) {
    return for_upstream(head, Peer{"192.0.2.7"}, "p", {std::nullopt, upgrade}).fields;
}

ResponseHead upgrade_response(std::string_view protocols, int status = 101) {
    ResponseHead head;
    head.status = status;
    head.fields = {{"Connection", "Upgrade"}, {"Sec-WebSocket-Accept", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="}};
    if (!protocols.empty()) head.fields.add("Upgrade", protocols);
    return head;
}

}  // namespace

TEST_CASE("an upgrade is forwarded only if the route allows it") {
    const auto dropped = upstream_fields(websocket(), Upgrade::drop);
    CHECK_FALSE(dropped.contains("Upgrade"));
    CHECK_FALSE(dropped.contains("Connection"));
    const auto forwarded = upstream_fields(websocket(), Upgrade::keep);
    CHECK(forwarded.combined("Upgrade") == "websocket");
    CHECK(forwarded.combined("Connection") == "upgrade");
    CHECK(forwarded.find("Sec-WebSocket-Key") == "dGhlIHNhbXBsZSBub25jZQ==");
    CHECK_FALSE(forwarded.contains("HTTP2-Settings"));
}

TEST_CASE("upgrades to protocols that can carry HTTP are never forwarded") {
    struct Row {
        std::string_view offered;
        std::string_view forwarded;  // empty if the upgrade is dropped
    };
    const auto row = GENERATE(values<Row>({
        {"websocket", "websocket"},
        {"WebSocket", "WebSocket"},
        {"h2c", ""},
        {"H2C", ""},
        {"h2c, websocket", "websocket"},
        {"websocket,h2c", "websocket"},
        {"IRC/6.9, RTA/x11", "IRC/6.9, RTA/x11"},
        {"HTTP/2.0", ""},
        {"TLS/1.0, HTTP/1.1", ""},
        {"h2", ""},
        {"", ""},
        {",,", ""},
        {"web socket", ""},
        {"websocket/", ""},
        {"websocket, \"h2c\"", ""},
        {"web\tsocket, x", ""},
    }));
    INFO(row.offered);
    const auto fields = upstream_fields(websocket(row.offered), Upgrade::keep);
    CHECK(fields.combined("Upgrade").value_or("") == row.forwarded);
    CHECK(fields.contains("Connection") == !row.forwarded.empty());
    CHECK(wants_upgrade(websocket(row.offered)) == !row.forwarded.empty());
}

TEST_CASE("multiple Upgrade lines are read as one list") {
    auto head = websocket("h2c");
    head.fields.add("upgrade", "a");
    head.fields.add("Upgrade", "b/1");
    CHECK(tunnel_protocols(head.fields) == "a, b/1");
}

TEST_CASE("an upgrade requires HTTP/1.1 and the upgrade connection option") {
    CHECK(wants_upgrade(websocket()));
    CHECK_FALSE(wants_upgrade(websocket("websocket", "keep-alive")));
    CHECK_FALSE(wants_upgrade(request({{"Host", "a"}, {"Connection", "upgrade"}})));
    auto http10_request = websocket();
    http10_request.version = HttpVersion::http10;
    CHECK_FALSE(wants_upgrade(http10_request));
    CHECK_FALSE(upstream_fields(http10_request, Upgrade::keep).contains("Upgrade"));
    CHECK_FALSE(upstream_fields(websocket("websocket", "close"), Upgrade::keep).contains("Upgrade"));
}

TEST_CASE("the Upgrade header of a 101 or 426 response is forwarded to the client") {
    const auto fields = for_client(upgrade_response("websocket"), {}, Upgrade::keep).fields;
    CHECK(fields.combined("Connection") == "upgrade");
    CHECK(fields.combined("Upgrade") == "websocket");
    CHECK(fields.contains("Sec-WebSocket-Accept"));
    CHECK_FALSE(fields.contains("Date"));
    CHECK(for_client(upgrade_response("websocket", 426), {}, Upgrade::keep).fields.find("Upgrade") == "websocket");
    CHECK_FALSE(for_client(upgrade_response("websocket", 200), {}, Upgrade::keep).fields.contains("Upgrade"));
    CHECK_FALSE(for_client(upgrade_response("websocket"), {}).fields.contains("Upgrade"));
}

TEST_CASE("a 101 response is valid only for a protocol that the request offered") {
    const auto head = request(upstream_fields(websocket("chat/2, websocket"), Upgrade::keep));
    CHECK(is_valid_upgrade_response(head, upgrade_response("websocket")));
    CHECK(is_valid_upgrade_response(head, upgrade_response("WebSocket")));
    CHECK(is_valid_upgrade_response(head, upgrade_response("chat/2")));
    CHECK_FALSE(is_valid_upgrade_response(head, upgrade_response("chat/3")));
    CHECK_FALSE(is_valid_upgrade_response(head, upgrade_response("h2c")));
    CHECK_FALSE(is_valid_upgrade_response(head, upgrade_response("websocket, h2c")));
    CHECK_FALSE(is_valid_upgrade_response(head, upgrade_response("")));
    CHECK_FALSE(is_valid_upgrade_response(head, upgrade_response("web socket")));
    CHECK_FALSE(is_valid_upgrade_response(head, upgrade_response("websocket", 200)));
    CHECK_FALSE(is_valid_upgrade_response(request({{"Host", "a"}}), upgrade_response("websocket")));
}

}  // namespace routing_upgrade_test
