"""Creates signed JWTs. The keys are generated at run time, so that the repository contains none."""

import base64
import hashlib
import hmac
import json
import os
import time

from .certificates import openssl


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def bearer(token):
    return [("Authorization", f"Bearer {token}")]


class RsaSigner:
    """Signs with RS256. `public_key` is the path of the verification key."""

    def __init__(self, directory, name="issuer"):
        self._key = os.path.join(directory, f"{name}.key")
        self.public_key = os.path.join(directory, f"{name}.pub")
        openssl("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", self._key)
        openssl("pkey", "-in", self._key, "-pubout", "-out", self.public_key)

    def token(self, **claims):
        """Returns a token that expires in one hour, unless `claims` overrides `exp`."""
        return make_token({"alg": "RS256", "typ": "JWT"}, claims, self._sign)

    def jwk(self):
        """Returns the public key as a JWK (RFC 7518, section 6.3)."""
        path = self._key + ".modulus"
        openssl("rsa", "-in", self._key, "-noout", "-modulus", "-out", path)
        with open(path, encoding="ascii") as file:
            return {"kty": "RSA", "e": "AQAB", "n": base64url(bytes.fromhex(file.read().removeprefix("Modulus=")))}

    def padded_token(self, **claims):
        """Like token(), but keeps the Base64 padding. The header and the signature always have some."""
        return make_token({"alg": "RS256"}, claims, self._sign, lambda data: base64.urlsafe_b64encode(data).decode())

    def _sign(self, message):
        return sign_with_sha256(self._key, message)


class EcSigner:
    """Signs with ES256. `public_key` is the path of the verification key."""

    def __init__(self, directory, name="ec-issuer"):
        self._key = os.path.join(directory, f"{name}.key")
        self.public_key = os.path.join(directory, f"{name}.pub")
        openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", self._key)
        openssl("pkey", "-in", self._key, "-pubout", "-out", self.public_key)

    def token(self, **claims):
        return make_token({"alg": "ES256", "typ": "JWT"}, claims, self._sign)

    def _sign(self, message):
        # OpenSSL writes a DER sequence of two integers. A JWS has each in 32 bytes (RFC 7518, section 3.4).
        der = sign_with_sha256(self._key, message)
        integers = der[4:4 + der[3]], der[6 + der[3]:]
        return b"".join(integer[-32:].rjust(32, b"\0") for integer in integers)


class HmacSigner:
    """Signs with HS256; `jwks` is the path of a JWK Set that holds the secret."""

    def __init__(self, directory, name="secret", kid="one"):
        self._secret, self._kid = os.urandom(32), kid
        self.jwks = os.path.join(directory, f"{name}.json")
        with open(self.jwks, "w", encoding="ascii") as file:
            json.dump({"keys": [{"kty": "oct", "kid": kid, "k": base64url(self._secret)}]}, file)

    def token(self, **claims):
        return make_token({"alg": "HS256", "kid": self._kid}, claims,
                      lambda message: hmac.new(self._secret, message, hashlib.sha256).digest())


def sign_with_sha256(key_path, message):
    input_path, signature = f"{key_path}.input", f"{key_path}.signature"
    with open(input_path, "wb") as file:
        file.write(message)
    openssl("dgst", "-sha256", "-sign", key_path, "-out", signature, input_path)
    with open(signature, "rb") as file:
        return file.read()


def make_token(header, claims, sign, encode=base64url):
    now = int(time.time())
    claims = {"iat": now, "exp": now + 3600, **claims}
    message = ".".join(encode(json.dumps(part).encode()) for part in (header, claims)).encode()
    return f"{message.decode()}.{encode(sign(message))}"
