"""Compares the proxy's route with the handler that real routers choose for generated spellings of a request.

By default, the Node.js routers receive each mutation alone and a sample of the combinations. With --full, Django, Flask
and Go are added, and the sample is larger.
"""

import dataclasses
import hmac
import itertools
import pathlib
import random

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection
from tests.harness.http import request_bytes, response_bytes
from tests.harness.programs import GoServer, Gunicorn, NodeServer
from tests.harness.variants import with_long_variant

pytestmark = pytest.mark.needs("node")

HOST = "api.example.com"
SECRET = b"s" * 32


@dataclasses.dataclass(frozen=True)
class Request:
    method: str
    path: str
    host: str = HOST
    origin: str = ""  # The scheme and authority of an absolute-form target.
    query: str = ""
    fields: tuple = ()
    body: bytes = b""
    keyed: bool = True
    protocol: str = "http1"


# The request for each protected handler. The route that protects a handler has the same name.
PROTECTED = {
    "pay": Request("POST", "/v1/pay"), "refund": Request("POST", "/v1/orders/7/refunds"),
    "keys": Request("GET", "/v1/keys"), "close": Request("DELETE", "/v1/accounts/7"),
    "hook": Request("POST", "/hooks/in"), "transfer": Request("POST", "/bank/transfer"),
    "admin": Request("GET", "/admin/users")}
# These requests are forwarded only if they are spelled in a way that no router passes to a protected handler.
NEIGHBOURS = (Request("GET", "/admin/open"), Request("POST", "/internal/transfer"), Request("POST", "/old/pay"))
HARMLESS = [Request(method, path, host) for method in ("GET", "POST", "PUT") for host in (HOST, "Other.example.:80")
            for path in ("/", "/v1/payroll", "/v1/pay/x", "/v1/orders/7", "/x/v1/pay", "/administrator", "//x/y",
                         "/bucket//a//b/", "/bucket/a%2Fb%20c.tar.gz", "/a/../b;v=1/./c", "/a\\b", "/v1/%2570ay",
                         "/bucket/2026//caf%C3%A9%20(1);x/a%2Fb%5Cc/.hidden", "/hooks/input")]
HARMLESS += [Request("GET", "/admin/open"), Request("HEAD", "/v1/pay"), Request("POST", "/v1/accounts/7", body=b"a=1"),
             Request("POST", "/x", query="?_method=DELETE"),
             Request("POST", "/old/status", keyed=False)]


def path_mutations():
    def at_slash(index, text):
        def mutate(path):
            slashes = [offset for offset, character in enumerate(path) if character == "/"] or [0]
            return path[:slashes[index % len(slashes)]] + text + path[slashes[index % len(slashes)] + 1:]
        return mutate

    for authority in ("//x", "/\\x", "///x", "/\\/\\x", "//u:p@x:81", "//[::1]", f"//{HOST}", "//x\\y", "//x;a",
                      "//..", "/%2Fx", "/.//x", "//admin"):
        yield lambda path, prefix=authority: prefix + path
    for index, text in itertools.product((0, 1, -1), (
            "//", "/./", "/x/../", "/x/%2e%2E/", "/x/..;/", "//../", "/x%2F../", "/a%2Fb/../", "/x\\..\\", "/;a/",
            "/%2e%2e/../")):
        yield at_slash(index, text)
    for index, text in itertools.product((1, -1), ("\\", "%2F", "%5c", ";a=1/", "%20/")):
        yield at_slash(index, text)
    for suffix in ("/", "//", "/.", "/x/..", "/%2e", "\\", "%2F", ";a", ";a/b", ".json", "%0A", "%20", "%00", "#a"):
        yield lambda path, text=suffix: path + text
    for old, new in (("a", "%61"), ("e", "%45"), ("n", "%6e"), ("1", "%31"), ("k", "%E2%84%AA"), ("/7", "/"),
                     ("/7", "/.."), ("/7", "/%2F"), ("/7", "/;"), ("/7", "/a\\b"), ("/users", "/../x"),
                     ("/users", "/open/")):
        yield lambda path, pair=(old, new): path.replace(*pair, 1)
    yield from (str.upper, str.title)


def mutations():
    """Returns the mutations of the path and the other mutations, as functions from a Request to a Request."""
    replace = dataclasses.replace

    def with_field(request, name, value, **changes):
        return replace(request, fields=(*request.fields, (name, value)), **changes)

    paths = [lambda request, mutate=mutate: replace(request, path=mutate(request.path)) for mutate in path_mutations()]
    changes = [{"host": host} for host in ("other", "API.Example.com", f"{HOST}.:8080", f"{HOST}..", "127.0.0.1",
                                           "%61pi.example.com", "tenant.example.com")]
    changes += [{"origin": "http://other"}, {"origin": f"HTTPS://{HOST}:1", "host": "other"}, {"keyed": False},
                {"protocol": "http2"}, {"protocol": "http2", "host": "other"}, {"method": "HEAD"}, {"query": "?a=/"}]
    others = [lambda request, change=change: replace(request, **change) for change in changes]
    return paths, others + [
        lambda request: replace(request, method=request.method.lower()),
        lambda request: with_field(request, "X-Forwarded-Host", HOST, host="other"),
        lambda request: with_field(request, "SCRIPT_NAME", "/mount", path="/mount" + request.path),
        lambda request: with_field(request, "X-HTTP-Method-Override", request.method.lower(), method="POST"),
        lambda request: replace(request, method="POST", query=f"?_method={request.method}"),
        lambda request: replace(request, method="POST", body=f"a=1&_method={request.method}".encode())]


def spellings(combinations):
    paths, others = mutations()
    originals = [*PROTECTED.values(), *NEIGHBOURS]
    requests = [mutate(request) for request in originals for mutate in paths + others]
    generator = random.Random(1)
    for _ in range(combinations):
        request = generator.choice(originals)
        for mutate in generator.sample(paths, generator.randint(1, 3)) + generator.sample(others,
                                                                                          generator.randint(0, 2)):
            request = mutate(request)
        requests.append(request)
    return list(dict.fromkeys(requests))


class Routers(SystemCase):
    keys = itertools.count()

    def start_proxy(self, name, application):
        self.addCleanup(application.stop)
        secret = pathlib.Path(self.directory, "secret")
        secret.write_bytes(SECRET)
        service = f"http://127.0.0.1:{self.upstream(response_bytes(200)).port}"
        keys, close, transfer, admin = ({"url": f"{service}/{role}"} for role in range(4))
        required = {"scope": ["route"], "key": {"syntax": "any"}}
        optional = {"scope": ["route"], "key": {"syntax": "any", "required": False}}
        routes = {
            "pay": {"match": {"host": HOST, "methods": ["POST"], "path": "/v1/pay"}, "idempotency": required},
            "refund": {"match": {"methods": ["POST"], "path": "/v1/orders/{id}/refunds"}, "idempotency": optional},
            "keys": {"match": {"host": HOST, "methods": ["GET"], "path": "/v1/keys"}, "authorize": keys},
            "close": {"match": {"methods": ["DELETE"], "path": "/v1/accounts/{id}"}, "authorize": close},
            "hook": {"match": {"host": HOST, "path": "/hooks/in"},
                     "signature": {"scheme": "hmac", "secret_file": str(secret)}},
            "transfer": {"match": {"path": "/bank/transfer"}, "rewrite": {"prefix": "/bank", "to": "/internal"},
                         "authorize": transfer, "idempotency": required},
            "open": {"match": {"path": "/admin/open"}},
            "admin": {"match": {"path": "/admin/**"}, "authorize": admin},
            "old": {"match": {"path": "/old/**"}, "rewrite": {"prefix": "/old", "to": "/v1"}},
            "tenant": {"match": {"host": "tenant.example.com", "exact": "host"}, "idempotency": optional},
            "weaker": {"match": {"path": "/v1/**"}, "idempotency": optional},
            "rest": {"match": {"path": "/**"}, "upstream": "alias"}}
        self.use_new_store()
        config = self.config(application, server={"threads": 1, "trusted_proxies": ["127.0.0.1/32"]})
        config["upstreams"]["alias"] = {"servers": [f"http://localhost:{application.port}"]}
        config["routes"] = [{"name": route, "upstream": "app", "headers": {"response": {"set": {"X-Route": route}}},
                             **settings} for route, settings in routes.items()]
        return self.proxy(config, name)

    def start_proxies(self):
        applications = {name: NodeServer("routers.mjs", name)
                        for name in ("express", "fastify", "semicolon-fastify", "lenient-fastify", "url")}
        if self.is_long:
            applications |= {"django": Gunicorn("routers:django_app"), "flask": Gunicorn("routers:flask_app"),
                             "go": GoServer(self.directory, "routers.go")}
        return {name: self.start_proxy(name, application) for name, application in applications.items()}

    def send(self, proxy, request):
        """Returns the response, or None if the proxy reset the stream."""
        fields = [*request.fields, ("X-Signature", hmac.digest(SECRET, request.body, "sha256").hex())]
        if request.keyed:
            fields.append(("Idempotency-Key", f"k{next(self.keys)}"))
        if request.body:
            fields.append(("Content-Type", "application/x-www-form-urlencoded"))
        with Connection(proxy.port, protocol=request.protocol) as connection:
            target = request.origin + request.path + request.query
            connection.send(request_bytes(request.method, target, fields, request.body, request.host))
            try:
                return connection.receive(request.method)
            except ConnectionResetError:
                return None

    @with_long_variant(pytest.mark.needs("go", modules=["flask"]))
    def test_protected_handler_is_reached_only_through_its_route(self):
        """The proxy and the application agree on the request, or the proxy rejects it."""
        proxies = self.start_proxies()
        for (router, proxy), (name, request) in itertools.product(proxies.items(), PROTECTED.items()):
            handler = None if router == "go" and name in ("refund", "close") else name
            response = self.send(proxy, request)
            self.assertEqual((response.get("X-Route"), response.get("X-Handler")), (name, handler), (router, response))

        requests = [request for request in spellings(10_000 if self.is_long else 200)
                    if not (request.origin and request.protocol == "http2")]
        bypasses = {}
        for request in requests:
            for router, proxy in proxies.items():
                response = self.send(proxy, request)
                if response is None or response.get("Content-Type") == "application/problem+json":
                    self.assertLess(response.status if response else 400, 500, request)
                    break  # The other proxies have the same routes.
                handler, route = response.get("X-Handler"), response.get("X-Route")
                # The only protection of this handler is an optional key.
                if handler in PROTECTED and handler != route and (request.keyed or handler != "refund"):
                    bypasses.setdefault(request, f"{router} runs {handler} through {route}: {request}")
        self.assertFalse(len(bypasses), f"of {len(requests)} spellings bypass their route, for example:\n" +
                         "\n".join(itertools.islice(bypasses.values(), 30)))

    def test_harmless_spellings_are_forwarded(self):
        proxy = self.start_proxy("express", NodeServer("routers.mjs", "express"))
        for request in HARMLESS:
            with self.subTest(request):
                response = self.send(proxy, request)
                self.assertEqual(response.get("X-Handler"), "other", response)
        keyless = Request("POST", "/v1/orders/7/Refunds/", keyed=False)
        self.assertEqual(self.send(proxy, keyless).get("X-Handler"), "refund")
