"""The Host header and the four request target forms (RFC 9112 §3.2, RFC 9110 §7.2, RFC 3986 §3.2.2).

Routing depends on Host, so a request must have exactly one, containing a host and an optional port. The authority of
an absolute-form target overrides it."""

from tests.system.wire.case import SHOULD, STRICT, Expect, forwarded, get, post, rejected

HOST = "RFC 9112 §3.2; RFC 9110 §7.2"
FORM = "RFC 9112 §3.2"
ABSOLUTE = "RFC 9112 §3.2.2"
UNCHANGED = "RFC 9110 §7.7, RFC 9112 §3.2.1"


def bad_host(id, *lines, **kwargs):
    return rejected(id, HOST, post("Content-Length: 0", *lines, host=None), **kwargs)


def good_host(id, value, **kwargs):
    line = b"Host: " + value
    return forwarded(id, HOST, post("Content-Length: 0", host=line), upstream_has=(line,), **kwargs)


def unchanged(id, target, **kwargs):
    return forwarded(id, UNCHANGED, get(line=b"GET " + target + b" HTTP/1.1"), line=b"GET " + target + b" HTTP/1.1",
                     **kwargs)


def bad_target(id, target, source=FORM, method=b"GET", level=SHOULD, **kwargs):
    return rejected(id, source, get(line=method + b" " + target + b" HTTP/1.1"), level=level, **kwargs)


def absolute(id, target, forwarded_target, host, host_line=b"Host: other.example", method=b"GET", **kwargs):
    return forwarded(id, ABSOLUTE, get(line=method + b" " + target + b" HTTP/1.1", host=host_line),
                     line=method + b" " + forwarded_target + b" HTTP/1.1", upstream_has=(b"Host: " + host,),
                     alternatives=(Expect(line=method + b" " + target + b" HTTP/1.1",
                                          upstream_has=(b"Host: " + host,)),), **kwargs)


CASES = [
    bad_host("host-none"),
    bad_host("host-two", "Host: a.example", "Host: b.example"),
    bad_host("host-two-equal", "Host: a.example", "Host: a.example"),
    bad_host("host-two-other-case", "Host: a.example", "HOST: b.example"),
    bad_host("host-second-empty", "Host: a.example", "Host:"),
    bad_host("host-list", "Host: a.example, b.example"),
    bad_host("host-space-inside", "Host: a b"),
    bad_host("host-tab-inside", "Host: a\tb"),
    bad_host("host-userinfo", "Host: user@a.example"),
    bad_host("host-userinfo-password", "Host: user:secret@a.example"),
    bad_host("host-path", "Host: a.example/path"),
    bad_host("host-query", "Host: a.example?x"),
    bad_host("host-fragment", "Host: a.example#x"),
    bad_host("host-scheme", "Host: http://a.example"),
    bad_host("host-backslash", "Host: a.example\\b"),
    bad_host("host-quoted", 'Host: "a.example"'),
    bad_host("host-angle-brackets", "Host: <a.example>"),
    bad_host("host-pipe", "Host: a|b"),
    bad_host("host-caret", "Host: a^b"),
    bad_host("host-braces", "Host: {a}"),
    bad_host("host-open-percent", "Host: a%2"),
    bad_host("host-bad-percent", "Host: a%zz"),
    bad_host("host-obs-text", b"Host: caf\xe9.example"),
    bad_host("host-utf8", "Host: café.example".encode()),
    bad_host("host-nul", b"Host: a.example\x00"),
    bad_host("host-control", b"Host: a\x01.example"),
    bad_host("host-port-word", "Host: a.example:http"),
    bad_host("host-port-minus", "Host: a.example:-80"),
    bad_host("host-port-plus", "Host: a.example:+80"),
    bad_host("host-port-hex", "Host: a.example:0x50"),
    bad_host("host-port-space", "Host: a.example: 80"),
    bad_host("host-port-two", "Host: a.example:80:80"),
    bad_host("host-port-too-large", "Host: a.example:65536", level=STRICT, allow_repair=True),
    bad_host("host-port-huge", "Host: a.example:99999999999999999999", level=STRICT, allow_repair=True),
    bad_host("host-only-port", "Host: :80", level=STRICT, allow_repair=True),
    # The grammar allows an empty Host for URIs without an authority, but an http URI always has one.
    bad_host("host-empty", "Host:", level=STRICT, allow_repair=True),
    bad_host("host-ipv6-without-brackets", "Host: ::1"),
    bad_host("host-ipv6-open-bracket", "Host: [::1"),
    bad_host("host-ipv6-close-bracket", "Host: ::1]"),
    bad_host("host-ipv6-empty", "Host: []"),
    bad_host("host-ipv6-word", "Host: [a.example]"),
    bad_host("host-ipv6-nine-groups", "Host: [1:2:3:4:5:6:7:8:9]"),
    bad_host("host-ipv6-two-gaps", "Host: [1::2::3]"),
    bad_host("host-ipv6-long-group", "Host: [12345::]"),
    bad_host("host-ipv6-triple-colon", "Host: [:::1]"),
    bad_host("host-ipv6-zone", "Host: [fe80::1%eth0]"),
    bad_host("host-ipv6-text-after", "Host: [::1]x"),
    bad_host("host-ipv6-bad-ipv4", "Host: [::256.0.0.1]"),
    bad_host("host-bracket-inside", "Host: a[b]c"),
    bad_host("host-space-before-colon", "Host : a.example"),
    bad_host("host-folded", "Host: a\r\n .example"),
    rejected("host-two-on-http10", HOST,
             get("Host: a.example", "Host: b.example", host=None, line=b"GET /wire HTTP/1.0")),
    rejected("host-invalid-on-http10", HOST, get("Host: a b", host=None, line=b"GET /wire HTTP/1.0")),
    rejected("host-on-get-none", HOST, get(host=None)),

    good_host("host-name", b"a.example"),
    good_host("host-uppercase", b"A.Example", alternatives=(Expect(upstream_has=(b"Host: a.example",)),)),
    good_host("host-port", b"a.example:8080"),
    good_host("host-port-empty", b"a.example:", alternatives=(Expect(upstream_has=(b"Host: a.example",)),)),
    good_host("host-port-default", b"a.example:80", alternatives=(Expect(upstream_has=(b"Host: a.example",)),)),
    good_host("host-ipv4", b"192.0.2.1"),
    good_host("host-ipv6", b"[2001:db8::1]"),
    good_host("host-ipv6-port", b"[2001:db8::1]:8080"),
    good_host("host-ipv6-ipv4", b"[::ffff:192.0.2.1]"),
    good_host("host-trailing-dot", b"a.example."),
    good_host("host-one-label", b"localhost"),
    good_host("host-underscore", b"my_service", alternatives=(Expect(status=(400,)),)),
    good_host("host-sub-delims", b"a!$&'()*+;=b", alternatives=(Expect(status=(400,)),)),
    good_host("host-percent-encoded", b"caf%C3%A9.example", alternatives=(Expect(status=(400,)),)),
    good_host("host-ipvfuture", b"[v1.fe:d]", alternatives=(Expect(status=(400,)),)),
    forwarded("host-missing-on-http10", HOST, get(host=None, line=b"GET /wire HTTP/1.0"), closes=True),

    unchanged("target-with-query", b"/wire?a=1&b=2"),
    unchanged("target-empty-query", b"/wire?"),
    unchanged("target-question-marks", b"/wire?a?b"),
    unchanged("target-percent-preserved", b"/wire/%41%7e%2D?%41=%7e"),
    unchanged("target-percent-case-preserved", b"/wire/%c3%A9"),
    unchanged("target-encoded-slash-preserved", b"/wire/a%2Fb"),
    unchanged("target-encoded-nul-in-query", b"/wire?a=%00"),
    unchanged("target-double-slash-preserved", b"/wire//a///b"),
    unchanged("target-dot-segments-preserved", b"/wire/a/./b/../c"),
    unchanged("target-trailing-dots-preserved", b"/wire/a/.."),
    unchanged("target-encoded-dots-preserved", b"/wire/%2e%2e/wire"),
    unchanged("target-semicolon", b"/wire/a;v=1/b;w"),
    unchanged("target-colon-and-at", b"/wire/a:b@c"),
    unchanged("target-sub-delims", b"/wire/!$&'()*+,;="),
    unchanged("target-plus-in-query", b"/wire?a+b=c+d"),
    unchanged("target-slashes-in-query", b"/wire?u=http://x/y?z"),
    unchanged("target-begins-with-two-slashes", b"//wire/a"),
    unchanged("target-query-brackets", b"/wire?a[]=1", alternatives=(Expect(status=(400,)),)),
    unchanged("target-query-pipe-and-quotes", b"/wire?a=|\"<>^`{}\\", alternatives=(Expect(status=(400,)),),
              level=STRICT),

    # These targets are unusual, but every interpretation selects the same route, so the proxy forwards them.
    unchanged("target-encoded-nul", b"/wire/%00", alternatives=(Expect(status=(400,)),), level=STRICT),
    unchanged("target-backslash", b"/wire\\a", alternatives=(Expect(status=(400,)),), level=STRICT),

    bad_target("target-fragment", b"/wire#x"),
    bad_target("target-fragment-in-query", b"/wire?a#x"),
    bad_target("target-relative", b"wire"),
    bad_target("target-relative-dots", b"../wire"),
    bad_target("target-query-only", b"?a=1"),
    bad_target("target-nul", b"/wi\x00re"),
    bad_target("target-control", b"/wi\x01re"),
    bad_target("target-escape", b"/wi\x1bre"),
    bad_target("target-del", b"/wi\x7fre"),
    bad_target("target-bare-cr", b"/wi\rre", "RFC 9112 §2.2"),
    bad_target("target-tab", b"/wi\tre"),
    bad_target("target-obs-text", b"/caf\xe9"),
    bad_target("target-utf8", "/café".encode()),
    unchanged("target-utf8-in-query", "/wire?é".encode(), alternatives=(Expect(status=(400,)),), level=STRICT),
    bad_target("target-open-percent", b"/wire/%4"),
    bad_target("target-bad-percent", b"/wire/%zz"),
    # Decoding the slashes would select a different route. Percent-encoding must not let a client bypass a policy.
    bad_target("target-encoded-path-traversal", b"/wire/..%2f..%2fkeyed", UNCHANGED, method=b"POST", level=STRICT,
               allow_repair=True),

    absolute("absolute-form", b"http://a.example/wire", b"/wire", b"a.example"),
    absolute("absolute-form-same-host", b"http://a.example/wire", b"/wire", b"a.example", host_line=b"Host: a.example"),
    absolute("absolute-form-port", b"http://a.example:8080/wire", b"/wire", b"a.example:8080"),
    absolute("absolute-form-https", b"https://a.example/wire", b"/wire", b"a.example"),
    absolute("absolute-form-scheme-uppercase", b"HTTP://a.example/wire", b"/wire", b"a.example"),
    absolute("absolute-form-query", b"http://a.example/wire?a=1", b"/wire?a=1", b"a.example"),
    absolute("absolute-form-empty-path", b"http://a.example", b"/", b"a.example"),
    absolute("absolute-form-empty-path-query", b"http://a.example?a=1", b"/?a=1", b"a.example"),
    absolute("absolute-form-ipv6", b"http://[::1]:8080/wire", b"/wire", b"[::1]:8080"),
    absolute("absolute-form-url-in-query", b"http://a.example/wire?u=http://b.example/", b"/wire?u=http://b.example/",
             b"a.example"),
    absolute("absolute-form-options-server", b"http://a.example", b"*", b"a.example", method=b"OPTIONS"),
    absolute("absolute-form-options-path", b"http://a.example/wire", b"/wire", b"a.example", method=b"OPTIONS"),
    forwarded("absolute-form-on-http10", ABSOLUTE, get(line=b"GET http://a.example/wire HTTP/1.0", host=None),
              line=b"GET /wire HTTP/1.1", upstream_has=("Host: a.example",), closes=True, alternatives=(Expect(),)),
    rejected("absolute-form-without-host", HOST, get(line=b"GET http://a.example/wire HTTP/1.1", host=None)),
    rejected("absolute-form-with-bad-host", HOST, get(line=b"GET http://a.example/wire HTTP/1.1", host=b"Host: a b")),
    rejected("absolute-form-with-two-hosts", HOST, get("Host: a.example", line=b"GET http://a.example/wire HTTP/1.1")),
    bad_target("absolute-form-no-authority", b"http:///wire", ABSOLUTE + "; RFC 9110 §4.2.1"),
    bad_target("absolute-form-userinfo", b"http://user@a.example/wire", ABSOLUTE + "; RFC 9110 §4.2.4", level=STRICT,
               allow_repair=True),
    bad_target("absolute-form-bad-port", b"http://a.example:x/wire", ABSOLUTE),
    bad_target("absolute-form-space", b"http://a b/wire", ABSOLUTE),
    bad_target("absolute-form-other-scheme", b"ftp://a.example/wire", ABSOLUTE, level=STRICT, allow_repair=True),
    bad_target("absolute-form-scheme-only", b"http:", ABSOLUTE),
    bad_target("absolute-form-one-slash", b"http:/wire", ABSOLUTE),
    bad_target("absolute-form-backslash-authority", b"http://a.example\\@b.example/wire", ABSOLUTE),

    forwarded("asterisk-options", "RFC 9112 §3.2.4", get(line=b"OPTIONS * HTTP/1.1"), line=b"OPTIONS * HTTP/1.1",
              alternatives=(Expect(status=({400, 405},)),)),
    bad_target("asterisk-get", b"*", "RFC 9112 §3.2.4"),
    bad_target("asterisk-post", b"*", "RFC 9112 §3.2.4", method=b"POST"),
    bad_target("asterisk-with-path", b"*/wire", "RFC 9112 §3.2.4", method=b"OPTIONS"),
    bad_target("authority-form-get", b"a.example:443", "RFC 9112 §3.2.3"),
]
