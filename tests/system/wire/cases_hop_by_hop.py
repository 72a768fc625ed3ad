"""Removal of hop-by-hop headers from requests and responses, and addition of Via (RFC 9110 §7.6)."""

from tests.system.wire.case import SHOULD, STRICT, Case, Expect, chunked, forwarded, get, relayed, sized, sized_response

CONNECTION_OPTION = "RFC 9110 §7.6.1"
HOP_BY_HOP = "RFC 9110 §7.6.1"
VIA = "RFC 9110 §7.6.3"


def request_case(id, *lines, upstream_lacks, upstream_has=("X-Stays: 1",), source=CONNECTION_OPTION, **kwargs):
    """Sends the header `lines`. The proxy must remove the headers in `upstream_lacks` and forward X-Stays."""
    return forwarded(id, source, sized(b"hi", "X-Stays: 1", *lines), upstream_lacks=upstream_lacks,
                     upstream_has=upstream_has, upstream_body=b"hi", **kwargs)


def not_removable(id, name, value):
    """Lists an end-to-end header in Connection, which §7.6.1 forbids. The proxy must still forward the header, because
    later recipients rely on it."""
    line = f"{name}: {value}"
    return forwarded(id, CONNECTION_OPTION, sized(b"hi", f"Connection: {name}", line), upstream_has=(line,),
                     upstream_lacks=("Connection",), level=STRICT, alternatives=(Expect(upstream_lacks=(name,)),))


def response_case(id, *lines, client_lacks, client_has=("X-Stays: 1",), source=CONNECTION_OPTION, **kwargs):
    return relayed(id, source, sized_response(b"ok", "X-Stays: 1", *lines), client_lacks=client_lacks,
                   client_has=client_has, body=b"ok", **kwargs)


CASES = [
    request_case("connection-option-one", "Connection: X-Hop", "X-Hop: 1", upstream_lacks=("X-Hop", "Connection")),
    request_case("connection-option-other-case", "Connection: x-hOP", "X-Hop: 1", upstream_lacks=("X-Hop",)),
    request_case("connection-option-two", "Connection: X-Hop, X-Hip", "X-Hop: 1", "X-Hip: 2",
                 upstream_lacks=("X-Hop", "X-Hip")),
    request_case("connection-option-on-two-lines", "Connection: X-Hop", "Connection: X-Hip", "X-Hop: 1", "X-Hip: 2",
                 upstream_lacks=("X-Hop", "X-Hip")),
    request_case("connection-option-with-keep-alive", "Connection: keep-alive, X-Hop", "X-Hop: 1",
                 upstream_lacks=("X-Hop", "Connection")),
    request_case("connection-option-with-close", "Connection: close, X-Hop", "X-Hop: 1", upstream_lacks=("X-Hop",),
                 closes=True),
    request_case("connection-option-without-spaces", "Connection: a,X-Hop,b", "X-Hop: 1", upstream_lacks=("X-Hop",)),
    request_case("connection-option-with-empty-elements", "Connection: ,, X-Hop ,", "X-Hop: 1",
                 upstream_lacks=("X-Hop",)),
    request_case("connection-option-with-tabs", "Connection:\tX-Hop\t,\tX-Hip", "X-Hop: 1", "X-Hip: 2",
                 upstream_lacks=("X-Hop", "X-Hip")),
    request_case("connection-option-repeated-field", "Connection: X-Hop", "X-Hop: 1", "X-Hop: 2",
                 upstream_lacks=("X-Hop",)),
    request_case("connection-option-before-and-after", "X-Hop: 1", "Connection: X-Hop", "X-Hop: 2",
                 upstream_lacks=("X-Hop",)),
    request_case("connection-option-absent", "Connection: X-Nothing", upstream_lacks=("X-Nothing", "Connection")),
    request_case("connection-option-many", "Connection: " + ", ".join(f"X-H{n}" for n in range(100)),
                 *(f"X-H{n}: 1" for n in range(100)), upstream_lacks=tuple(f"X-H{n}" for n in range(100))),
    request_case("connection-option-cookie", "Connection: Cookie", "Cookie: a=1", upstream_lacks=("Cookie",)),
    request_case("connection-option-accept-encoding", "Connection: Accept-Encoding", "Accept-Encoding: gzip",
                 upstream_lacks=("Accept-Encoding",)),
    request_case("connection-option-authorization", "Connection: Authorization", "Authorization: x",
                 upstream_lacks=("Authorization",)),
    forwarded("connection-option-coding-of-a-chunked-body", CONNECTION_OPTION,
              chunked(b"2\r\nhi\r\n0\r\n\r\n", "Connection: Transfer-Encoding, Host, Content-Length"),
              upstream_body=b"hi", upstream_has=("Host: a.example",)),
    forwarded("connection-option-length-of-a-body", CONNECTION_OPTION,
              sized(b"hi", "Connection: Content-Length, close"), upstream_body=b"hi", closes=True),
    request_case("connection-option-content-length-is-ignored", "Connection: Content-Length",
                 upstream_lacks=("Connection",)),
    request_case("connection-option-transfer-encoding-is-ignored", "Connection: Transfer-Encoding",
                 upstream_lacks=("Connection",)),
    request_case("empty-connection", "Connection:", upstream_lacks=("Connection",)),
    forwarded("connection-option-host-is-ignored", CONNECTION_OPTION, sized(b"hi", "Connection: Host"),
              upstream_has=("Host: a.example",), upstream_body=b"hi"),
    forwarded("connection-option-key-is-still-enforced", CONNECTION_OPTION, sized(b"hi", "Connection: Idempotency-Key"),
              upstream_body=b"hi", upstream_lacks=("Connection",),
              alternatives=(Expect(upstream_lacks=("Idempotency-Key",)),), level=STRICT, keyed={"key": "recorded"}),
    forwarded("connection-option-via-is-accepted", CONNECTION_OPTION, sized(b"hi", "Connection: Via", "Via: 1.1 edge"),
              upstream_body=b"hi"),
    not_removable("connection-option-cache-control", "Cache-Control", "no-store"),

    request_case("keep-alive-field", "Keep-Alive: timeout=5", upstream_lacks=("Keep-Alive",), source=HOP_BY_HOP,
                 level=SHOULD),
    request_case("proxy-connection", "Proxy-Connection: keep-alive", upstream_lacks=("Proxy-Connection",),
                 source=HOP_BY_HOP, level=SHOULD),
    request_case("proxy-connection-close-is-ignored", "Proxy-Connection: close", upstream_lacks=("Proxy-Connection",),
                 source=HOP_BY_HOP, level=SHOULD),
    request_case("te-field", "TE: trailers", "Connection: TE", upstream_lacks=("TE",), source="RFC 9110 §10.1.4"),
    request_case("te-field-not-in-connection", "TE: trailers, gzip;q=0.5", upstream_lacks=("TE",), source=HOP_BY_HOP,
                 level=SHOULD),
    request_case("trailer-field-without-trailers", "Trailer: X-T", upstream_lacks=("Trailer",), source=HOP_BY_HOP,
                 level=STRICT, alternatives=(Expect(),)),
    request_case("upgrade-field", "Upgrade: websocket", "Connection: Upgrade", upstream_lacks=("Upgrade", "Connection"),
                 source="RFC 9110 §7.8"),
    request_case("upgrade-field-not-in-connection", "Upgrade: websocket", upstream_lacks=("Upgrade",),
                 source=HOP_BY_HOP, level=SHOULD),
    request_case("upgrade-h2c", "Upgrade: h2c", "HTTP2-Settings: AAMAAABkAAQAAP__",
                 "Connection: Upgrade, HTTP2-Settings", upstream_lacks=("Upgrade", "HTTP2-Settings", "Connection"),
                 source="RFC 9110 §7.8"),
    request_case("upgrade-websocket-handshake", "Upgrade: websocket", "Connection: keep-alive, Upgrade",
                 "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
                 upstream_lacks=("Upgrade", "Connection"), source="RFC 9110 §7.8"),
    request_case("proxy-authorization", "Proxy-Authorization: Basic x", upstream_lacks=("Proxy-Authorization",),
                 source=HOP_BY_HOP, level=STRICT, alternatives=(Expect(),)),
    request_case("proxy-authenticate-from-client", "Proxy-Authenticate: Basic", upstream_lacks=("Proxy-Authenticate",),
                 source=HOP_BY_HOP, level=STRICT, alternatives=(Expect(),)),
    forwarded("all-hop-by-hop-headers", HOP_BY_HOP,
              sized(b"hi", "Keep-Alive: 5", "Proxy-Connection: x", "TE: trailers", "Upgrade: x",
                    "Connection: TE, Upgrade, X-A", "X-A: 1", "X-B: 2"), upstream_has=("X-B: 2",),
              upstream_lacks=("Keep-Alive", "Proxy-Connection", "TE", "Upgrade", "X-A", "Connection")),

    Case("via-is-added", VIA, sized(b"hi"), (Expect(hits=1, via=b"1.1 "),)),
    Case("via-names-the-version-received", VIA, get(line=b"GET /wire HTTP/1.0"), (Expect(hits=1, via=b"1.0 "),)),
    Case("via-is-appended", VIA, sized(b"hi", "Via: 1.0 fred, 1.1 p.example"),
         (Expect(hits=1, via=b"1.0 fred, 1.1 p.example, 1.1 "),)),
    Case("via-is-appended-after-several-lines", VIA, sized(b"hi", "Via: 1.0 fred", "Via: 1.1 p.example (a, b)"),
         (Expect(hits=1, via=b"1.0 fred, 1.1 p.example (a, b), 1.1 "),)),
    Case("existing-via-with-a-comment", VIA, sized(b"hi", "Via: 1.1 x (oncegate)"),
         (Expect(hits=1, via=b"1.1 x (oncegate), 1.1 "),)),

    response_case("response-connection-option-one", "Connection: X-Hop", "X-Hop: 1", client_lacks=("X-Hop",)),
    response_case("response-connection-option-two-lines", "Connection: X-Hop", "Connection: X-Hip", "X-Hop: 1",
                  "X-Hip: 1", client_lacks=("X-Hop", "X-Hip")),
    response_case("response-connection-option-with-close", "Connection: close, X-Hop", "X-Hop: 1",
                  client_lacks=("X-Hop",), reuses_upstream=False),
    response_case("response-connection-option-set-cookie", "Connection: Set-Cookie", "Set-Cookie: a=1",
                  client_lacks=("Set-Cookie",)),
    response_case("response-connection-option-length", "Connection: Content-Length", client_lacks=("Connection",),
                  alternatives=(Expect(body=b"ok"),)),
    response_case("response-connection-option-etag", "Connection: ETag", 'ETag: "x"', client_lacks=("ETag",)),
    response_case("response-trailer-field", "Trailer: X-T", client_lacks=("Trailer",), source=HOP_BY_HOP, level=STRICT,
                  alternatives=(Expect(),)),
    response_case("response-connection-itself", "Connection: keep-alive, X-Other", client_lacks=("Connection",),
                  alternatives=(Expect(client_has=("Connection: keep-alive",)),)),
    response_case("response-keep-alive-field", "Keep-Alive: timeout=5, max=100", client_lacks=("Keep-Alive",),
                  source=HOP_BY_HOP, level=SHOULD),
    response_case("response-proxy-connection", "Proxy-Connection: keep-alive", client_lacks=("Proxy-Connection",),
                  source=HOP_BY_HOP, level=SHOULD),
    response_case("response-upgrade", "Upgrade: h2c", "Connection: Upgrade", client_lacks=("Upgrade",),
                  source="RFC 9110 §7.8"),
    response_case("response-proxy-authenticate", "Proxy-Authenticate: Basic", client_lacks=("Proxy-Authenticate",),
                  source=HOP_BY_HOP, level=STRICT, alternatives=(Expect(),)),
    response_case("response-te", "TE: trailers", client_lacks=("TE",), source=HOP_BY_HOP, level=SHOULD),
    response_case("response-close-does-not-close-the-client", "Connection: close", client_lacks=("Connection",),
                  source="RFC 9112 §9.6", closes=False, level=STRICT, alternatives=(Expect(),), reuses_upstream=False),
    response_case("response-outcome-field-is-removed", "Idempotency-Outcome: record",
                  client_lacks=("Idempotency-Outcome",), source="Oncegate behavior", level=STRICT,
                  alternatives=(Expect(),)),
]
