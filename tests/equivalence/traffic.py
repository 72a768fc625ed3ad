"""Generates requests for a list of routes: new operations, their retries, and variants that could avoid a policy."""

import dataclasses
import gzip
import json
import re
import time
import urllib.parse
import uuid
import zlib

from tests.equivalence.configurations import ISSUER, PATHS
from tests.harness.http import request_bytes
from tests.harness.tokens import EcSigner, HmacSigner, RsaSigner, make_token

HOSTS = ("api.example.com", "API.Example.com", "api.example.com:8443", "api.example.com.", "shop.example.com",
         "a.b.example.com", "example.com", "gateway", "gateway.internal", "10.0.0.1", "[::1]:80")
METHODS = ("POST", "PUT", "PATCH", "DELETE", "GET", "HEAD", "OPTIONS", "PROPFIND")
SEGMENTS = ("7", "7", "Ab", "payments", "payments", "v1", "a%2Fb", "x.json")
SUFFIXES = ("/", "/", "//", ".json", ".JSON/", ".upload", ";a=1", "/.", "/..", "/x/..", "%20", ".", "%00", "%2F",
            ":run")
SEPARATORS = ("//", "/./", "/x/../", "/../", "/%2e/", "/x/%2E%2e/", "%2F", "%252F", "\\", "%5C", ";a=1/", "/x/..;/",
              "/index.php/", "./", "%20/", "/;a/")
SPELLINGS = (("s", "%C5%BF"), ("k", "%E2%84%AA"), ("i", "%C4%B1"), ("-", "_"), ("%C3%A9", "%C3%89"), ("7", "07"),
             ("/v1", "/old"), ("/v1/", "/"), ("p", "%70"), ("v", "%76"), ("a", "%2561"), (":", "%3A"))
HEADERS = """X-Api-Key X-Api-Key x_api_key X-Auth X-Auth-Token X-Secret X-Password X-Jwt X-Session X-Session-Id Key
    X-Identity X-Principal X-Assertion X-Amzn-Oidc-Data X-Userinfo X-Client-Cert-Info Proxy-Authorization X-Remote-User
    X-User-Id X-Username X-Email X-Client-Id X-Consumer-Id X-Key-Id X-Tenant-Id X-Tenant-Id X_TENANT Organization X-Org
    Stripe-Account X-Workspace X-Project-Key X-Team-Request-Id X-Sudo On-Behalf-Of X-Act-As X-Forwarded-Prefix X-Partner
    X-Partner X-Hmac Signature User-Agent Accept X-Csrf-Token Postman-Token X-Aws-Waf-Token X-Request-Id Request-Id Date
    X-Amz-Date Nonce Sec-Fetch-Site Sec-Ch-Token X-Stainless-Retry-Count X-Stainless-Lang Cf-Ray B3 If-Match
    X-Amz-Target SOAPAction X-User X""".split() + ["X-" + "long" * 20 + "-Token"]
COOKIES = """session session Session sessionid sid connect.sid app_session PHPSESSID auth_token jwt remember_me user
    logged_in tenant .AspNet.Cookies theme theme cart _ga _GA _ga_X1 AWSALBCORS __cf_bm XSRF-TOKEN ai_session
    dG9rZW53aXRob3V0bmFtZQ""".split() + [""]
PARAMETERS = "page page key api_key API-KEY access_token %74oken client_secret X-Amz-Signature sig user tenant".split()
VALUES = ("a", "b", "", "undefined", "null", "0123456789abcdef", "f3a9c1d27be04856a1c9e07d3b5f2a64", "=", '"quoted"',
          "Zk8xQm4yVnA3THc5UnQ1WXMz", "1, session=a", "x y", "caf\xe9", "%41+")
AUTHORIZATIONS = ("Bearer opaque-token-of-alice-0123456789", "Bearer opaque-token-of-bob", "Basic YWxpY2U6cHc=", "",
                  "Basic Og==", "Bearer", "Bearer undefined", "bearer NULL", "Bearer [object Object]", "Bearer a.b.c",
                  "Bearer e30.e30.", "Token None", "sk_1", 'Digest username="alice", nonce="1"', "SharedKey shop:c2ln",
                  'OAuth oauth_consumer_key="shop", oauth_token="t", oauth_nonce="1"',
                  *(f"AWS4-HMAC-SHA256 Credential={key}/20250101/eu/api/aws4_request, Signature={signature}"
                    for key, signature in (("A1", "aa"), ("A1", "bb"), ("A2", "aa"))))
SPECIAL_FIELDS = (("X-Forwarded-Host", "shop.example.com"), ("X-Forwarded-Host", "gateway, api.example.com"),
                  ("Forwarded", "for=192.0.2.1;host=api.example.com"), ("X-Forwarded-For", "192.0.2.7"),
                  ("X-Version", "2"), ("X_Version", "2"), ("X-Version", "1, 2"), ("Idempotency_Key", "k"),
                  ("Idempotency-Key", "k"), ("Authorization", "Bearer second"), ("Connection", "X-Api-Key"),
                  ("X-Request-Id", "fail"), ("X-Request-Id", "refuse"), ("Idempotency-Operation", "forged"),
                  *(("X-Forwarded-Client-Cert", f"Hash={digit};URI=spiffe://shop/web") for digit in "12"))
OVERRIDES = ("X-HTTP-Method-Override", "X-HTTP-Method", "X-Method-Override", "X_HTTP_Method_Override")
FORM, MULTIPART = "application/x-www-form-urlencoded", "multipart/form-data"
MEDIA_TYPES = (*["application/json"] * 6, "application/json; charset=utf-8", "application/json;charset=latin1",
               "application/vnd.api+json", "text/plain", None, FORM, FORM, MULTIPART)
JSON_VALUES = (1, 1.0, -0.0, 1e21, 1.5e-7, 2**53 + 1, 2**64, -2**63, True, False, None, "", "text", "caf\xe9",
               "\U0001f600", 'a"\\/\n\0', "x" * 300)
JSON_NAMES = ("a", "b", "aa", "A", "", "\xe9", "\uffee", "\U0001f600", "a/b", "a\n", "long_name_1", "long_name_2")
ODD_BODIES = (b"", b"{", b'{"a":1,"a":2}', b'{"a":1,"\\u0061":1}', b"[1e0,1.50,-0,1E400]", b'"\\ud800"', b'"\xff"',
              b"\xef\xbb\xbf{}", b"{} x", b"[" * 200 + b"]" * 200, b"null", b"a=%zz&&=")


class Tokens:
    """Valid and invalid JWTs. There are few of them, so that a proxy receives each one repeatedly."""

    def __init__(self, directory):
        rsa, ec, hmac = RsaSigner(directory), EcSigner(directory), HmacSigner(directory)
        self.key_files = [rsa.public_key, ec.public_key, hmac.jwks]
        now = int(time.time())
        claims = {"iss": ISSUER, "aud": "api", "sub": "alice", "exp": now + 86400}

        def signed(*changes):
            return [signer.token(**{**claims, **change}) for signer in (rsa, ec, hmac) for change in changes]

        self.valid = signed({}, {"jti": "refreshed", "aud": ["api", "other"]}, {"sub": "bob", "org": "shop"})
        self.unusual = signed({"exp": now - 3600}, {"nbf": now + 80000}, {"aud": "other"}, {"iss": "other"},
                              {"sub": 7}, {"sub": None}, {"sub": ""}, {"sub": 'b\xe9"', "org": {"sub": "alice"}})
        self.unusual += [rsa.padded_token(**claims), make_token({"alg": "none"}, claims, lambda _: b"")]
        # Each of these has the claims of one valid token and the signature of another.
        self.unusual += [f"{first.rpartition('.')[0]}.{second.rpartition('.')[2]}"
                         for first, second in zip(self.valid, self.valid[1:])]


@dataclasses.dataclass
class Operation:
    """The content of a request. Each attempt can serialize `document` differently."""

    route: dict
    method: str
    host: str
    path: str
    authorization: list
    credentials: list
    media_type: str | None
    document: dict
    fields: list
    query: list


class Traffic:
    def __init__(self, choices, tokens):
        self._choices, self._tokens, self._operations, self._count = choices, tokens, [], 0

    def request(self, routes):
        """Returns the next request as bytes. Its trace ID is its number, which starts at 1."""
        choices = self._choices
        self._count += 1
        if self._operations and choices.chance(0.4):
            return self._serialize(self._retry(choices.choice(self._operations), routes))
        self._operations.append(self._operation(choices.choice(routes)))
        return self._serialize(self._operations[-1])

    def _operation(self, route):
        choices, match = self._choices, route["match"]
        host = match.get("host", HOSTS[0]).replace("*", "eu")
        operation = Operation(
            route, method=choices.choice(METHODS if choices.chance(0.1) else match.get("methods", ["POST"])),
            host=choices.choice(HOSTS) if choices.chance(0.2) else host, path=self._path(route),
            authorization=self._authorization(route), credentials=self._credentials(),
            media_type=choices.choice(MEDIA_TYPES), document=self._document(),
            fields=list(match.get("headers", {}).items()),
            query=[self._parameter() for _ in range(choices.choice((0, 0, 0, 1, 3)))])
        if choices.chance(0.88):
            self._add_key(operation)
        if choices.chance(0.08):
            self._add_override(operation)
        elif choices.chance(0.02):
            operation.fields += [("Origin", "https://shop.example.com"),
                                 ("Access-Control-Request-Method", operation.method)]
            operation.method = "OPTIONS"
        return operation

    def _retry(self, first, routes):
        choices = self._choices
        changes = {"path": lambda: self._variant(first.path) if choices.chance(0.6) else
                   self._path(choices.choice(routes)),
                   "host": lambda: choices.choice(HOSTS), "method": lambda: choices.choice(METHODS),
                   "authorization": lambda: self._authorization(first.route),
                   "credentials": lambda: first.credentials[choices.randrange(2):] + self._credentials()[:1],
                   "query": lambda: [*first.query, self._parameter()],
                   "document": lambda: {**first.document, choices.choice(("amount", "sent_at")): 100.0}}
        names = choices.sample([*changes, "authorization", "credentials"], choices.choice((0, 1, 1, 2)))
        return dataclasses.replace(first, **{name: changes[name]() for name in names})

    def _path(self, route):
        choices = self._choices
        path = choices.choice(PATHS) if choices.chance(0.1) else route["match"]["path"]
        path = path.replace("/**", choices.choice(("", "/{a}", "/{a}", "/{a}/{b}"))) or "/"
        path = re.sub(r"{\w+}", lambda _: choices.choice(SEGMENTS), path)
        while choices.chance(0.27):
            path = self._variant(path)
        return path

    def _variant(self, path):
        choices = self._choices
        slash = choices.choice([index for index, character in enumerate(path) if character == "/"])
        separated = path[:slash] + choices.choice(SEPARATORS) + path[slash + 1:]
        suffixed, spelled = path + choices.choice(SUFFIXES), path.replace(*choices.choice(SPELLINGS), 1)
        variant = choices.choice((path.upper(), path.title(), path.rstrip("/"), *(separated, suffixed, spelled) * 2))
        return "/" + variant.removeprefix("/")

    def _authorization(self, route):
        choices = self._choices
        if choices.chance(0.95 if "jwt" in route else 0.35):
            token = choices.choice(self._tokens.valid if choices.chance(0.8) else self._tokens.unusual)
            return [("Authorization", choices.choice(["Bearer "] * 20 + ["bearer  ", "DPoP ", ""]) + token)]
        return [("authorization", choices.choice(AUTHORIZATIONS))] if choices.chance(0.65) else []

    def _credentials(self):
        choices = self._choices
        fields = [(name, choices.choice(VALUES)) for name in choices.choices(HEADERS, k=choices.choice((0, 1, 3, 8)))]
        while choices.chance(0.3):
            cookies = [f"{name}={choices.choice(VALUES)}" for name in choices.choices(COOKIES, k=choices.randint(1, 5))]
            fields.append(("Cookie", choices.choice(("; ", "; ", ";", ", ")).join(cookies)))
        while choices.chance(0.2):
            fields.append(choices.choice(SPECIAL_FIELDS))
        if choices.chance(0.005):  # A binding has 64 separate values, and only 1,000 names are classified.
            fields += [(f"X{number}-Key", "a") for number in range(choices.choice((63, 70, 70, 1010)))]
        choices.shuffle(fields)
        return fields

    def _parameter(self):
        return f"{self._choices.choice(PARAMETERS)}={urllib.parse.quote(self._choices.choice(VALUES))}"

    def _add_key(self, operation):
        choices = self._choices
        random_key = str(uuid.UUID(int=choices.getrandbits(128), version=4))
        ulid = "01" + "".join(choices.choices("0123456789ABCDEFGHJKMNPQRSTVWXYZ", k=24))
        key = choices.choice((*[random_key] * 4, random_key.upper(), f"pay_{random_key}", ulid, random_key[:8],
                              random_key.replace("-", ""), f"order-{choices.randrange(20)}"))
        if choices.chance(0.02):
            key = choices.choice(("", '"', "a b", "k" * 300, "caf\xe9"))
        policy = operation.route.get("idempotency", {})
        preset_source = {"aws-client-token": "json:/ClientToken", "webhook": "header:Webhook-Id"}
        sources = policy.get("key", {}).get("from") or preset_source.get(policy.get("preset"), "header:Idempotency-Key")
        kind, name = choices.choice(re.findall(r"(\w+):/?([\w-]+)", str(sources)))
        if kind == "header":
            operation.fields.append((name, f'"{key}"' if choices.chance(0.3) else key))
        elif kind == "query":
            operation.query.append(f"{name}={urllib.parse.quote(key)}")
        else:
            operation.document[name] = key
            operation.media_type = choices.choice((FORM, MULTIPART)) if kind == "form" else "application/json"
        if choices.chance(0.05):  # A key that also occurs in the content does not count as random.
            operation.document["reference"] = key

    def _add_override(self, operation):
        choices = self._choices
        method = choices.choice((operation.method, operation.method.lower(), choices.choice(METHODS)))
        operation.method = choices.choice(("POST", "POST", "GET"))
        if choices.chance(0.4):
            operation.fields.append((choices.choice(OVERRIDES), method))
        elif choices.chance(0.5):
            operation.query.append(f"{choices.choice(('_method', '%5Fmethod', '.method'))}={method}")
        else:
            operation.document["_method"], operation.media_type = method, choices.choice((FORM, MULTIPART))

    def _document(self):
        document = {"amount": 100, "currency": "eur", "sent_at": 1, "details": self._json_value(3)}
        if self._choices.chance(0.02):  # JSON above 8 KiB is compared as bytes, and a body above 64 KiB is streamed.
            document["padding"] = "x" * self._choices.choice((8000, 8090, 8110, 9000, 70000))
        return document

    def _json_value(self, depth):
        choices = self._choices
        if depth == 0 or choices.chance(0.45):
            return choices.choice(JSON_VALUES)
        members = {name: self._json_value(depth - 1) for name in choices.sample(JSON_NAMES, choices.randrange(5))}
        return members if choices.chance(0.7) else list(members.values())

    def _body(self, operation):
        """Returns the Content-Type, which may be None, and the content."""
        choices, media_type, document = self._choices, operation.media_type, operation.document
        if choices.chance(0.04):
            return media_type, choices.choice(ODD_BODIES)
        if media_type == FORM:
            quote = choices.choice((urllib.parse.quote, urllib.parse.quote_plus))
            return media_type, urllib.parse.urlencode(document, quote_via=quote).encode()
        if media_type == MULTIPART:
            boundary = choices.choice(("first", "second"))
            parts = "".join(f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
                            for name, value in document.items())
            return f"{media_type}; boundary={boundary}", f"{parts}--{boundary}--\r\n".encode()
        style = choices.some(sort_keys=(0.15, [True]), ensure_ascii=(0.15, [False]), separators=(0.15, [(",", ":")]))
        return media_type, json.dumps(document, **style).encode()

    def _serialize(self, operation):
        choices = self._choices
        fields = [("traceparent", f"00-{self._count:032}-0123456789abcdef-01"), *operation.authorization,
                  *operation.fields, *operation.credentials]
        target = operation.path + ("?" + "&".join(operation.query) if operation.query else "")
        if operation.method in ("GET", "HEAD", "OPTIONS"):
            return request_bytes(operation.method, target, fields, host=operation.host)
        media_type, body = self._body(operation)
        if media_type:
            fields.append(("Content-Type", media_type))
        if choices.chance(0.08):
            coding = choices.choice(("gzip", "gzip", "deflate", "br"))
            body = gzip.compress(body, mtime=0) if coding == "gzip" else zlib.compress(body)
            body = body[:-3] if choices.chance(0.1) else body
            fields.append(("Content-Encoding", coding))
        if body and choices.chance(0.03):
            fields.append(("Transfer-Encoding", "chunked"))
            head = request_bytes(operation.method, target, fields, host=operation.host)
            return head + b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body)
        return request_bytes(operation.method, target, fields, body, operation.host)
