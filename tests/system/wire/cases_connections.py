"""Connection management: keep-alive, pipelining, unread bodies and disconnects (RFC 9112 §9)."""

from tests.system.wire.case import (CLOSE, EARLY, HALF_CLOSE, READ_BODY, RECEIVE, RESET, SHOULD, STRICT, WAIT_UPSTREAM,
                                    Case, Expect, bad_response, chunked, forwarded, get, post, raw_response, relayed,
                                    sized, sized_response)

KEEP_ALIVE = "RFC 9112 §9.3"
PIPELINING = "RFC 9112 §9.3.2"
AFTER_ERROR = "RFC 9112 §6.3, §9.3"
DISCONNECT = "RFC 9112 §9.5, §9.3.1"
EARLY_RESPONSE = "RFC 9112 §9.3, §9.5"
SECOND = get(line=b"GET /wire/second HTTP/1.1")
SMUGGLED = b"GET /wire/hidden HTTP/1.1\r\nHost: a.example\r\n\r\n"
KEYED = sized(SMUGGLED).replace(b"/wire HTTP", b"/keyed HTTP")
HTTP10 = b"GET /wire HTTP/1.0"


def pipelined(id, source, *requests, bodies=None, methods=None, alternatives=(), **expected):
    """The client sends all requests together and must receive the responses in order."""
    responses = tuple(sized_response(body) for body in bodies) if bodies else ()
    expected = {"status": (200,) * len(requests), "hits": len(requests), "closes": False, "body": bodies, **expected}
    return Case(id, source, b"".join(requests), (Expect(**expected), *alternatives), responses=responses,
                methods=tuple(methods or ()), keyed=None)


def closes_after(id, invalid_request, status=400, source=AFTER_ERROR, **kwargs):
    """Pipelines an invalid request between two valid ones. The proxy must serve the first, reject the second and
    ignore the third."""
    return Case(id, source, get() + invalid_request + SECOND, (Expect(status=(200, status), hits=1, closes=True),),
                methods=("GET", "GET"), keyed=None, **kwargs)


def upstream_disconnects(id, *steps, status=502, **kwargs):
    """The upstream disconnects after receiving the request. It may have executed it, so the proxy must not retry."""
    return bad_response(id, DISCONNECT, steps, **kwargs)


CASES = [
    forwarded("http11-stays-open", KEEP_ALIVE, get()),
    forwarded("http11-close", "RFC 9112 §9.6", get("Connection: close"), closes=True, client_has=("Connection: close",),
              alternatives=(Expect(closes=True),)),
    forwarded("http11-close-uppercase", "RFC 9112 §9.6", get("Connection: CLOSE"), closes=True),
    forwarded("http11-close-in-a-list", "RFC 9112 §9.6", get("Connection: keep-alive, close"), closes=True),
    forwarded("http11-close-on-a-second-line", "RFC 9112 §9.6", get("Connection: keep-alive", "Connection: close"),
              closes=True),
    forwarded("http11-close-as-part-of-a-word", "RFC 9112 §9.6", get("Connection: x-close"), closes=False, level=STRICT,
              alternatives=(Expect(),)),
    forwarded("http11-keep-alive", KEEP_ALIVE, get("Connection: keep-alive")),
    forwarded("http10-closes", KEEP_ALIVE, get(line=HTTP10), closes=True),
    forwarded("http10-keep-alive", KEEP_ALIVE, get("Connection: keep-alive", line=HTTP10),
              client_has=("Connection: keep-alive",), closes=False, alternatives=(Expect(closes=True),), level=STRICT),
    forwarded("http10-keep-alive-uppercase", KEEP_ALIVE, get("Connection: Keep-Alive", line=HTTP10),
              client_has=("Connection: keep-alive",), closes=False, alternatives=(Expect(closes=True), Expect()),
              level=STRICT),
    forwarded("http10-keep-alive-and-close", KEEP_ALIVE, get("Connection: keep-alive, close", line=HTTP10),
              closes=True),
    forwarded("http10-post", KEEP_ALIVE, sized(b"hello", line=b"POST /wire HTTP/1.0"), upstream_body=b"hello",
              closes=True),
    forwarded("close-and-body", "RFC 9112 §9.6", sized(b"hello", "Connection: close"), upstream_body=b"hello",
              closes=True),
    Case("close-ignores-next-request", "RFC 9112 §9.6", get("Connection: close") + SECOND,
         (Expect(hits=1, closes=True),), methods=("GET",), keyed=None),
    Case("http10-ignores-next-request", KEEP_ALIVE, get(line=HTTP10) + SECOND, (Expect(hits=1, closes=True),),
         methods=("GET",), keyed=None),
    forwarded("half-closed-after-the-request", "RFC 9112 §9.6", (sized(b"hello"), HALF_CLOSE),
              upstream_body=b"hello", closes=True, level=STRICT),
    forwarded("half-closed-after-a-get", "RFC 9112 §9.6", (get(), HALF_CLOSE), closes=True, level=STRICT),

    pipelined("pipelined-two", PIPELINING, get(), SECOND, bodies=(b"one", b"two")),
    pipelined("pipelined-ten", PIPELINING, *(get(line=b"GET /wire/%d HTTP/1.1" % n) for n in range(10)),
              bodies=tuple(b"%d" % n for n in range(10))),
    pipelined("pipelined-posts", PIPELINING, sized(b"a", key=None), chunked(b"1\r\nb\r\n0\r\n\r\n", key=None),
              sized(b"c", key=None), bodies=(b"1", b"2", b"3"), upstream_body=b"c"),
    pipelined("pipelined-with-an-empty-line-between", "RFC 9112 §2.2", get() + b"\r\n", SECOND,
              bodies=(b"one", b"two")),
    pipelined("pipelined-head", PIPELINING, get(line=b"HEAD /wire HTTP/1.1"), SECOND, bodies=(b"", b"two"),
              methods=("HEAD", "GET")),
    pipelined("pipelined-last-closes", PIPELINING, get(), get("Connection: close"), bodies=(b"one", b"two"),
              closes=True),
    pipelined("pipelined-keyed-and-passthrough", PIPELINING, sized(b"a").replace(b"/wire", b"/keyed"), get(),
              sized(b"a").replace(b"/wire", b"/keyed"), status=(200, 200, 200), hits=2,
              alternatives=(Expect(status=(200, 200, 200), hits=3),)),
    Case("pipelined-after-an-application-error", PIPELINING, get() + SECOND,
         (Expect(status=(500, 200), hits=2, closes=False),),
         responses=(sized_response(b"no", status=b"HTTP/1.1 500 No"),), methods=("GET", "GET"), keyed=None),
    Case("pipelined-after-a-failed-upstream", PIPELINING, get() + SECOND, (Expect(status=(502, 200), hits=2),),
         responses=((CLOSE,),), methods=("GET", "GET"), keyed=None),
    Case("pipelined-after-an-unknown-expectation", PIPELINING, sized(b"hello", "Expect: x", key=None) + SECOND,
         (Expect(status=(417, 200), hits=1), Expect(status=(417,)), Expect(status=(200, 200))), methods=("POST", "GET"),
         level=STRICT, keyed=None),
    Case("pipelined-after-local-options", "RFC 9110 §7.6.2",
         get("Max-Forwards: 0", "Content-Length: 5", line=b"OPTIONS /wire HTTP/1.1", body=b"hello") + SECOND,
         (Expect(status=({200, 204}, 200), hits=1, closes=False),), methods=("OPTIONS", "GET"), keyed=None),

    # When the proxy responds without forwarding, it must consume the body instead of parsing it as the next request.
    Case("body-consumed-on-policy-page", "RFC 9112 §6.3, §9.3; Oncegate behavior",
         get(b"Content-Length: %d" % len(SMUGGLED), line=b"GET /.well-known/idempotency HTTP/1.1", body=SMUGGLED)
         + SECOND,
         (Expect(status=(200, 200), hits=1, closes=False, line=b"GET /wire/second HTTP/1.1"),
          Expect(status=(200, 200), hits=2)), methods=("GET", "GET"), level=STRICT, keyed=None),
    Case("body-consumed-on-replay", "RFC 9112 §6.3, §9.3", (KEYED, RECEIVE, KEYED + SECOND),
         (Expect(status=(200, 200, 200), hits=2, closes=False, line=b"GET /wire/second HTTP/1.1"),
          Expect(status=(200, 200, 200), hits=3)), methods=("POST", "POST", "GET"), level=STRICT, keyed=None),

    closes_after("closes-after-both-framings",
                 post("Transfer-Encoding: chunked", "Content-Length: 5", body=b"0\r\n\r\n"), level=STRICT),
    closes_after("closes-after-bad-length", post("Content-Length: x")),
    closes_after("closes-after-two-lengths", post("Content-Length: 0", "Content-Length: 5")),
    closes_after("closes-after-unknown-coding", post("Transfer-Encoding: x", body=b"0\r\n\r\n"), {400, 501}),
    closes_after("closes-after-no-host", get(host=None), source="RFC 9112 §3.2", level=STRICT),
    closes_after("closes-after-bad-line", b"GARBAGE\r\n\r\n", source="RFC 9112 §2.2", level=STRICT),
    closes_after("closes-after-bad-name", get("X A: 1"), source="RFC 9112 §5.1", level=STRICT),
    closes_after("closes-after-bad-chunk", chunked(b"x\r\n", key=None)),
    closes_after("closes-after-long-target", get(line=b"GET /wire/" + b"a" * 100_000 + b" HTTP/1.1"), 414,
                 source="RFC 9112 §3", level=STRICT),
    closes_after("closes-after-future-version", get(line=b"GET /wire HTTP/2.0"), {400, 505}, source="RFC 9112 §2.3",
                 level=STRICT),
    closes_after("closes-after-connect", b"CONNECT a.example:443 HTTP/1.1\r\nHost: a.example:443\r\n\r\n",
                 {400, 405, 501}, source="RFC 9110 §9.3.6", level=STRICT),

    upstream_disconnects("upstream-closes-immediately", CLOSE),
    upstream_disconnects("upstream-resets-immediately", RESET),
    upstream_disconnects("upstream-closes-in-the-status-line", b"HTTP/1.1 20", CLOSE),
    upstream_disconnects("upstream-closes-after-the-status-line", b"HTTP/1.1 200 OK\r\n", CLOSE),
    upstream_disconnects("upstream-closes-in-a-field", b"HTTP/1.1 200 OK\r\nContent-Le", CLOSE),
    upstream_disconnects("upstream-closes-before-the-empty-line", b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n", CLOSE),
    upstream_disconnects("upstream-resets-in-the-head", b"HTTP/1.1 200 OK\r\nContent-Le", RESET),
    upstream_disconnects("upstream-closes-after-an-empty-line", b"\r\n", CLOSE),
    upstream_disconnects("upstream-closes-before-the-body-is-read", EARLY, CLOSE, send=sized(b"x" * 200_000),
                         hits=None),
    upstream_disconnects("upstream-resets-before-the-body-is-read", EARLY, RESET, send=sized(b"x" * 200_000),
                         hits=None),
    upstream_disconnects("upstream-closes-on-a-get", CLOSE, send=get()),

    # The proxy must detect that the upstream closed an idle connection before it reuses that connection.
    Case("idle-connection-closed", "RFC 9112 §9.5",
         (get(), RECEIVE, WAIT_UPSTREAM, post("Content-Length: 2", body=b"hi")),
         (Expect(status=(200, 200), hits=2, upstream_body=b"hi", closes=False, key="recorded"),),
         responses=((sized_response(b"ok"), CLOSE),), methods=("GET", "POST")),
    Case("idle-connection-reset", "RFC 9112 §9.5",
         (get(), RECEIVE, WAIT_UPSTREAM, post("Content-Length: 2", body=b"hi")),
         (Expect(status=(200, 200), hits=2, upstream_body=b"hi", closes=False, key="recorded"),),
         responses=((sized_response(b"ok"), RESET),), methods=("GET", "POST")),
    Case("idle-connection-has-stray-data", "RFC 9112 §9.2",
         (get(), RECEIVE, WAIT_UPSTREAM, post("Content-Length: 2", body=b"hi")),
         (Expect(status=(200, 200), hits=2, upstream_body=b"hi", body=(b"ok", b"right"), key="recorded"),),
         responses=((sized_response(b"ok"), sized_response(b"wrong")), sized_response(b"right")),
         methods=("GET", "POST")),
    # If a reused connection fails after the request was sent, the proxy must not resend the request.
    Case("reused-connection-dies", DISCONNECT, (get(), RECEIVE, WAIT_UPSTREAM, post("Content-Length: 2", body=b"hi")),
         (Expect(status=(200, 502), hits=2, key="unknown"),), responses=(sized_response(b"ok"), (CLOSE,)),
         methods=("GET", "POST")),
    Case("reused-connection-reset", DISCONNECT, (get(), RECEIVE, WAIT_UPSTREAM, post("Content-Length: 2", body=b"hi")),
         (Expect(status=(200, 502), hits=2, key="unknown"),), responses=(sized_response(b"ok"), (RESET,)),
         methods=("GET", "POST")),
    Case("reused-connection-dies-in-the-response", DISCONNECT,
         (get(), RECEIVE, WAIT_UPSTREAM, post("Content-Length: 2", body=b"hi")),
         (Expect(status=(200, 502), hits=2, key="unknown"),), responses=(sized_response(b"ok"), (b"HTTP/1.1 2", CLOSE)),
         methods=("GET", "POST")),

    # The upstream may respond before it reads the body (§9.5). The proxy must forward the response without deadlocking.
    relayed("response-before-the-body", EARLY_RESPONSE,
            (EARLY, sized_response(b"no", status=b"HTTP/1.1 413 Too Large"), READ_BODY), send=sized(b"x" * 100),
            status=(413,), body=b"no"),
    relayed("response-before-a-large-body", EARLY_RESPONSE,
            (EARLY, sized_response(b"no", status=b"HTTP/1.1 413 Too Large"), READ_BODY), send=sized(b"x" * 900_000),
            status=(413,), body=b"no", hits=None),
    relayed("response-before-a-chunked-body", EARLY_RESPONSE, (EARLY, sized_response(b"ok"), READ_BODY),
            send=chunked(b"5\r\nhello\r\n0\r\n\r\n"), body=b"ok"),
    relayed("interim-before-the-body", "RFC 9110 §15.2",
            (EARLY, b"HTTP/1.1 103 Early Hints\r\n\r\n", READ_BODY, sized_response(b"ok")), send=sized(b"hello"),
            body=b"ok", interim=(103,)),
    relayed("many-responses-in-one-write", "RFC 9112 §9.2", sized_response(b"ok") * 20, body=b"ok",
            reuses_upstream=False, level=SHOULD, alternatives=(Expect(body=b"ok"),)),
    relayed("response-with-bodyless-error-and-close", "RFC 9112 §9.6",
            (raw_response("Connection: close", "Content-Length: 0", status=b"HTTP/1.1 500 No"), CLOSE), status=(500,),
            body=b"", closes=False, reuses_upstream=False),
]
