"""Tests key scoping with credentials that change between retries: refreshed tokens and signed requests."""

import base64
import hashlib
import hmac
import itertools
import json
import secrets
import time

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes

BODY = b'{"amount":100}'
ISSUER = "https://login.example.com"


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Issuer:
    """Signs tokens with HMAC (RFC 7515, appendix A.1) and writes its key to a JWK Set file."""

    def __init__(self, directory):
        self._secret = secrets.token_bytes(32)
        self._serial = itertools.count(1)
        self.path = f"{directory}/tokens.jwks"
        with open(self.path, "w", encoding="ascii") as file:
            json.dump({"keys": [{"kty": "oct", "kid": "now", "alg": "HS256", "k": base64url(self._secret)}]}, file)

    def token(self, secret=None, algorithm="HS256", **claims):
        """Returns a token with a unique `jti`, which simulates a refresh."""
        now = int(time.time())
        defaults = {"iss": ISSUER, "aud": "payments", "iat": now, "exp": now + 300, "jti": str(next(self._serial))}
        header = {"alg": algorithm, "typ": "JWT", "kid": "now"}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in (header, {**defaults, **claims}))
        mac = b"" if algorithm == "none" else hmac.new(secret or self._secret, signed.encode(), hashlib.sha256).digest()
        return f"{signed}.{base64url(mac)}"


def bearer(token):
    return [("Authorization", f"Bearer {token}")]


class Tokens(SystemCase):
    def start(self, scope=("route", "jwt:sub")):
        self.use_new_store()  # Only one process can use an SQLite file.
        self.issuer = Issuer(self.directory)
        upstream = self.upstream()
        config = self.config(upstream, {"scope": list(scope)})
        config["routes"][0]["jwt"] = {"keys": [self.issuer.path], "issuer": ISSUER, "audience": "payments"}
        return upstream, self.proxy(config)

    def test_refreshed_token_gets_replay(self):
        """Tokens with the same subject share records. Different subjects do not."""
        upstream, proxy = self.start()
        tokens = [self.issuer.token(sub="alice") for _ in range(3)]
        self.assertEqual(len(set(tokens)), 3)
        first = proxy.post('"k"', BODY, fields=bearer(tokens[0]))
        self.assertEqual((first.status, first.replayed), (201, False))
        for token in tokens[1:]:
            self.assert_replay_of(first, proxy.post('"k"', BODY, fields=bearer(token)))
        other = proxy.post('"k"', b'{"other":1}', fields=bearer(self.issuer.token(sub="bob")))
        self.assertEqual((other.status, other.replayed), (201, False))
        self.assertEqual(upstream.hits(), 2)
        self.assertEqual(upstream.requests[0].get("Authorization"), f"Bearer {tokens[0]}")

    def test_invalid_token_returns_401(self):
        """The request is neither forwarded nor replayed."""
        upstream, proxy = self.start()
        proxy.post('"k"', BODY, fields=bearer(self.issuer.token(sub="alice")))
        valid = self.issuer.token(sub="alice")
        header, claims, mac = valid.split(".")
        forged = base64url(json.dumps({"sub": "alice", "aud": "payments", "iss": ISSUER, "exp": 4102444800}).encode())
        now = int(time.time())
        invalid = {"wrong secret": self.issuer.token(secret=b"x" * 32, sub="alice"),
                   "unsigned": self.issuer.token(algorithm="none", sub="alice"),
                   "forged claims": f"{header}.{forged}.{mac}",
                   "truncated signature": valid[:-4],
                   "not a JWT": "opaque",
                   "expired": self.issuer.token(sub="alice", exp=now - 3600),
                   "not yet valid": self.issuer.token(sub="alice", nbf=now + 3600),
                   "wrong issuer": self.issuer.token(sub="alice", iss="https://else.example"),
                   "wrong audience": self.issuer.token(sub="alice", aud="mail")}
        for name, token in invalid.items():
            with self.subTest(name):
                rejected = proxy.post('"k"', BODY, fields=bearer(token))
                self.assert_problem(rejected, "unauthorized", 401)
                self.assertTrue((rejected.get("WWW-Authenticate") or "").startswith("Bearer"))
                self.assertNotIn(token, rejected.body.decode())
        self.assertEqual(upstream.hits(), 1)

    def test_missing_subject_is_rejected_unless_optional(self):
        """A request without a JWT subject gets `principal-missing` unless the subject is optional."""
        upstream, proxy = self.start()
        self.assert_problem(proxy.post('"k"', BODY), "principal-missing")
        self.assert_problem(proxy.post('"k"', BODY, fields=bearer(self.issuer.token(role="clerk"))),
                            "principal-missing")
        self.assertEqual(upstream.hits(), 0)
        upstream, proxy = self.start(("route", "jwt:sub?"))
        first = proxy.post('"k"', BODY)
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertFalse(proxy.post('"k"', BODY, fields=bearer(self.issuer.token(sub="alice"))).replayed)

    def test_signing_key_rotation_preserves_records(self):
        """After the reload, tokens signed with the old key are rejected."""
        upstream, proxy = self.start()
        old = self.issuer
        first = proxy.post('"k"', BODY, fields=bearer(old.token(sub="alice")))
        self.issuer = Issuer(self.directory)
        proxy.reload()
        self.assert_replay_of(first, proxy.post('"k"', BODY, fields=bearer(self.issuer.token(sub="alice"))))
        self.assert_problem(proxy.post('"k"', BODY, fields=bearer(old.token(sub="alice"))), "unauthorized", 401)
        self.assertEqual(upstream.hits(), 1)


def signed_request(access_key, number):
    """Returns AWS Signature Version 4 headers whose date and signature depend on `number`."""
    date = f"20261201T0000{number:02}Z"
    signature = hashlib.sha256(date.encode()).hexdigest()
    return [("X-Amz-Date", date),
            ("Authorization", f"AWS4-HMAC-SHA256 Credential={access_key}/20261201/eu-west-1/pay/aws4_request, "
                              f"SignedHeaders=host;x-amz-date, Signature={signature}")]


def signature_service(request):
    """Authorization handler that returns the request's access key ID, or 403 if it is missing or BANNED."""
    credential = (request.get("Authorization") or "").partition("Credential=")[2].partition("/")[0]
    if not credential or credential == "BANNED":
        return response_bytes(403, b"no such access key", [("Content-Type", "text/plain"), ("X-Reason", "banned")])
    return response_bytes(200, b"", [("X-Access-Key-Id", credential)])


class SignedRequests(SystemCase):
    def start(self, scope):
        service = self.upstream(signature_service)
        upstream = self.upstream()
        config = self.config(upstream, {"scope": scope})
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{service.port}/check"}
        return service, upstream, self.proxy(config)

    def test_retry_with_new_signature_gets_replay(self):
        """The access key is the principal. Every request is authorized, including replays."""
        service, upstream, proxy = self.start(["route", "auth:X-Access-Key-Id"])
        first = proxy.post('"k"', BODY, fields=signed_request("AKIAONE", 1))
        self.assertEqual((first.status, first.replayed), (201, False))
        self.assert_replay_of(first, proxy.post('"k"', BODY, fields=signed_request("AKIAONE", 2)))
        self.assertFalse(proxy.post('"k"', BODY, fields=signed_request("AKIATWO", 3)).replayed)
        self.assertEqual((upstream.hits(), service.hits()), (2, 3))
        self.assertEqual(upstream.requests[0].get("Authorization"), dict(signed_request("AKIAONE", 1))["Authorization"])

    def test_authorization_denial_is_returned_to_client(self):
        """The request is neither forwarded nor replayed."""
        _, upstream, proxy = self.start(["route", "auth:X-Access-Key-Id"])
        for _ in range(2):
            rejected = proxy.post('"k"', BODY, fields=signed_request("BANNED", 1))
            self.assertEqual((rejected.status, rejected.body, rejected.get("X-Reason")),
                             (403, b"no such access key", "banned"))
            self.assertFalse(rejected.replayed)
        self.assertEqual(upstream.hits(), 0)

    def test_authorization_header_scope_treats_new_signature_as_new_client(self):
        """With the scope `header:Authorization`, a retry that is signed again has a different header value, so it is
        executed again. This limitation is documented."""
        _, upstream, proxy = self.start(["route", "header:Authorization"])
        for number in (1, 2):
            self.assertFalse(proxy.post('"k"', BODY, fields=signed_request("AKIAONE", number)).replayed)
        self.assertEqual(upstream.hits(), 2)
