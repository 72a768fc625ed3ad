"""Expect, Max-Forwards, CONNECT, TRACE, OPTIONS, and bodies that are too large. RFC 9110 §7.6.2, §9.3, §10.1.1."""

from tests.system.wire.case import (HALF_CLOSE, INTERIM, SHOULD, STRICT, Case, Expect, forwarded, get, post, rejected,
                                    sized, sized_response)

EXPECT = "RFC 9110 §10.1.1"
MAX_FORWARDS = "RFC 9110 §7.6.2"
CONTINUE = b"Expect: 100-continue"
TOO_LARGE = b"Content-Length: 2000000"


def body_after_continue(*fields, body=b"hello", **kwargs):
    """Returns client steps that send the head, wait for 100 Continue, and then send the body."""
    head = post(*fields, b"Content-Length: %d" % len(body), **kwargs)
    return (head, INTERIM, body)


def handled_locally(id, send, source=MAX_FORWARDS, **kwargs):
    """The proxy must respond without forwarding the request."""
    return Case(id, source, send, (Expect(status=({200, 204},), hits=0, may_reach_upstream=False, **kwargs),))


CASES = [
    forwarded("expect-continue", EXPECT, body_after_continue(CONTINUE), interim=(100,), upstream_body=b"hello",
              upstream_lacks=("Expect",)),
    forwarded("expect-continue-uppercase", EXPECT, body_after_continue("Expect: 100-Continue"), interim=(100,),
              upstream_body=b"hello"),
    forwarded("expect-continue-chunked", EXPECT,
              (post(CONTINUE, "Transfer-Encoding: chunked"), INTERIM, b"5\r\nhello\r\n0\r\n\r\n"), interim=(100,),
              upstream_body=b"hello"),
    forwarded("expect-continue-large", EXPECT, body_after_continue(CONTINUE, body=b"x" * 300_000), interim=(100,),
              upstream_body=b"x" * 300_000),
    # 100 Continue is optional if the body has already arrived.
    forwarded("expect-continue-body-sent-immediately", EXPECT, sized(b"hello", CONTINUE), upstream_body=b"hello"),
    forwarded("expect-continue-upstream-also-sends-100", EXPECT, body_after_continue(CONTINUE),
              interim=(100,), upstream_body=b"hello",
              responses=(b"HTTP/1.1 100 Continue\r\n\r\n" + sized_response(b"ok"),),
              alternatives=(Expect(upstream_body=b"hello"),)),
    # A request without a body does not need 100 Continue.
    forwarded("expect-continue-without-body", EXPECT, get(CONTINUE), interim=(), level=SHOULD,
              alternatives=(Expect(),)),
    forwarded("expect-continue-with-length-zero", EXPECT, sized(b"", CONTINUE), level=SHOULD, alternatives=(Expect(),)),
    forwarded("expect-on-http10-is-ignored", EXPECT, sized(b"hello", CONTINUE, line=b"POST /wire HTTP/1.0"), interim=(),
              upstream_body=b"hello", closes=True),
    Case("expect-final-response-instead", EXPECT, post(CONTINUE, TOO_LARGE),
         (Expect(status=(413,), interim=(), closes=True, hits=0, may_reach_upstream=False, key="free",
                 client_has=("Connection: close",)),), level=SHOULD),
    rejected("expect-with-bad-framing", EXPECT, post(CONTINUE, "Content-Length: x")),
    rejected("expect-without-host", EXPECT, post(CONTINUE, "Content-Length: 5", host=None)),
    Case("expect-with-a-bad-key", EXPECT,
         post(CONTINUE, "Content-Length: 5", 'Idempotency-Key: "K2"').replace(b"/wire", b"/keyed"),
         (Expect(status=(400,), interim=(), closes=True, hits=0, may_reach_upstream=False),
          Expect(status=({200, 404},))), level=STRICT, keyed=None),
    Case("expect-other", EXPECT, sized(b"hello", "Expect: 200-ok"),
         (Expect(status=(417,), hits=0, may_reach_upstream=False, key="free"), Expect()), level=STRICT),
    Case("expect-continue-and-other", EXPECT, sized(b"hello", "Expect: 100-continue, x=1"),
         (Expect(status=(417,), hits=0, may_reach_upstream=False, key="free"), Expect()), level=STRICT),
    Case("expect-continue-disguised", EXPECT, sized(b"hello", "Expect: y 100-continue"),
         (Expect(status=(417,), hits=0, may_reach_upstream=False, key="free"), Expect()), level=STRICT),
    Case("expect-continue-quoted", EXPECT, sized(b"hello", 'Expect: "100-continue"'),
         (Expect(status=(417,), hits=0, may_reach_upstream=False, key="free"), Expect()), level=STRICT),
    Case("expect-other-on-a-get", EXPECT, get("Expect: magic"),
         (Expect(status=(417,), hits=0, may_reach_upstream=False), Expect()), level=STRICT),
    Case("expect-continue-then-client-disconnects", EXPECT,
         (post(CONTINUE, "Content-Length: 5"), INTERIM, HALF_CLOSE),
         (Expect(status=(400,), response_optional=True, closes=True, hits=0, key="free"),),
         keyed={"may_reach_upstream": False}),

    handled_locally("options-hops-zero", get("Max-Forwards: 0", line=b"OPTIONS /wire HTTP/1.1")),
    handled_locally("options-star-hops-zero", get("Max-Forwards: 0", line=b"OPTIONS * HTTP/1.1")),
    *(Case(name, "RFC 9110 §9.3.8; Oncegate behavior", get(*fields, "X-A: 1", line=b"TRACE /wire HTTP/1.1"),
           (Expect(status=({405, 501},), hits=0, may_reach_upstream=False),))
      for name, fields in (("trace", ()), ("trace-hops-zero", ("Max-Forwards: 0",)),
                           ("trace-hops-one", ("Max-Forwards: 1",)))),
    forwarded("options-hops-one", MAX_FORWARDS, get("Max-Forwards: 1", line=b"OPTIONS /wire HTTP/1.1"),
              upstream_has=("Max-Forwards: 0",)),
    forwarded("options-hops-many", MAX_FORWARDS, get("Max-Forwards: 70", line=b"OPTIONS /wire HTTP/1.1"),
              upstream_has=("Max-Forwards: 69",)),
    forwarded("options-star-hops", MAX_FORWARDS, get("Max-Forwards: 3", line=b"OPTIONS * HTTP/1.1"),
              upstream_has=("Max-Forwards: 2",), line=b"OPTIONS * HTTP/1.1"),
    forwarded("options-without-hops", MAX_FORWARDS, get(line=b"OPTIONS /wire HTTP/1.1"),
              upstream_lacks=("Max-Forwards",)),
    forwarded("get-hops-may-be-ignored", MAX_FORWARDS, get("Max-Forwards: 0"), upstream_has=("Max-Forwards: 0",),
              level=STRICT, alternatives=(Expect(),)),

    Case("connect", "RFC 9110 §9.3.6", b"CONNECT a.example:443 HTTP/1.1\r\nHost: a.example:443\r\n\r\n",
         (Expect(status=({405, 501},), closes=True, hits=0, may_reach_upstream=False), Expect(status=(400,), hits=0)),
         level=STRICT),
    Case("connect-without-port", "RFC 9110 §9.3.6; RFC 9112 §3.2.3",
         b"CONNECT a.example HTTP/1.1\r\nHost: a.example\r\n\r\n",
         (Expect(status=({400, 405, 501},), closes=True, hits=0, may_reach_upstream=False),), level=SHOULD),
    Case("connect-with-a-path", "RFC 9112 §3.2.3", b"CONNECT /wire HTTP/1.1\r\nHost: a.example\r\n\r\n",
         (Expect(status=({400, 405, 501},), closes=True, hits=0, may_reach_upstream=False),), level=SHOULD),
    Case("connect-then-bytes", "RFC 9110 §9.3.6",
         b"CONNECT a.example:443 HTTP/1.1\r\nHost: a.example:443\r\n\r\n"
         b"GET /wire HTTP/1.1\r\nHost: a.example\r\n\r\n",
         (Expect(status=({400, 405, 501},), closes=True, hits=0, may_reach_upstream=False),), level=STRICT),

    Case("body-over-the-limit", "RFC 9110 §15.5.14", post(TOO_LARGE),
         (Expect(status=(413,), closes=True, hits=0, may_reach_upstream=False, key="free",
                 client_has=("Connection: close",)), Expect(status=({200, 413},))), level=STRICT),
    Case("body-over-the-limit-sent", "RFC 9110 §15.5.14", post(TOO_LARGE, body=b"x" * 2_000_000),
         (Expect(status=(413,), closes=True, hits=0, may_reach_upstream=False, key="free"),
          Expect(status=({200, 413},))), level=STRICT),
    Case("body-at-the-limit", "RFC 9110 §15.5.14", sized(b"x" * (1 << 20)),
         (Expect(hits=1, upstream_body=b"x" * (1 << 20), key="recorded"),), level=STRICT),
    Case("body-huge", "RFC 9110 §15.5.14", post("Content-Length: 9223372036854775807"),
         (Expect(status=({400, 413},), closes=True, hits=0, may_reach_upstream=False, key="free"),), level=SHOULD),
    # A request with a truncated body must not be treated as complete.
    Case("body-ends-early", "RFC 9112 §8", (post("Content-Length: 10", body=b"half"), HALF_CLOSE),
         (Expect(status=(400,), response_optional=True, closes=True, hits=0, key="free"),),
         keyed={"may_reach_upstream": False}),
    Case("body-never-sent", "RFC 9112 §8", (post("Content-Length: 10"), HALF_CLOSE),
         (Expect(status=(400,), response_optional=True, closes=True, hits=0, key="free"),),
         keyed={"may_reach_upstream": False}),
]
