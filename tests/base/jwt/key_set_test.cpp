// Tests for parsing JWT verification keys from PEM files and JWK Sets.

#include "base/jwt/parser.hpp"

#include "base/jwt/token_signer.hpp"
#include "support/catch.hpp"

namespace jwt_key_set_test {

using namespace oncegate::base;
using token_test::jwks;
using token_test::Signer;
using Type = TokenKey::Type;

namespace {

std::string parse_status(const std::string& text) {
    const auto keys = parse_token_keys(text);
    return keys.has_value() ? "ok" : keys.error().message;
}

std::vector<Type> types(const std::string& text) {
    const auto keys = parse_token_keys(text);
    UNSCOPED_INFO((keys.has_error() ? keys.error().message : std::string()));
    REQUIRE(keys.has_value());
    std::vector<Type> out;
    for (const auto& key : *keys) out.push_back(key.type);
    return out;
}

}  // namespace

TEST_CASE("a PEM file may contain several public keys") {
    const auto text = "a comment\n" + Signer("RS256").public_pem() + Signer("ES384").public_pem() +
                      Signer("EdDSA").public_pem() + "\n";
    CHECK(types(text) == std::vector{Type::rsa, Type::p384, Type::ed25519});
}

TEST_CASE("a PEM file may contain a certificate or a PKCS1 RSA public key") {
    CHECK(types(Signer("ES256").certificate_pem()) == std::vector{Type::p256});
    CHECK(types(Signer("RS256").rsa_pem() + Signer("ES512").public_pem()) == std::vector{Type::rsa, Type::p521});
    auto historical = Signer("ES256").certificate_pem();  // RFC 7468, section 5.1 mentions this label.
    historical.insert(historical.rfind("CERTIFICATE-----"), "X509 ").insert(historical.find("CERTIFICATE"), "X509 ");
    CHECK(types(historical) == std::vector{Type::p256});
    CHECK(parse_status("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n") != "ok");
}

TEST_CASE("a JWT key file that contains a private key is rejected") {
    const Signer signer("ES256");
    CHECK(parse_status(signer.private_pem()) == "file contains a private key; use the public key instead");
    CHECK(parse_status(signer.public_pem() + signer.private_pem()) ==
          "file contains a private key; use the public key instead");
    CHECK(parse_status(jwks({signer.jwk(R"(,"d":"AAAA")")})) ==
          "file contains a private key; use the public key instead");
}

TEST_CASE("supported keys in a JWK Set are loaded and the others are skipped") {
    const auto text = jwks({Signer("RS256").jwk(), Signer("ES256").jwk(), Signer("ES384").jwk(), Signer("ES512").jwk(),
                            Signer("EdDSA").jwk(), Signer("HS256").jwk(), R"({"kty":"OKP","crv":"X25519","x":"AAAA"})",
                            R"({"kty":"EC","crv":"secp256k1","x":"AAAA","y":"AAAA"})", R"({"kty":"quantum"})",
                            Signer("RS256").jwk(R"(,"use":"enc")"), Signer("RS256").jwk(R"(,"key_ops":["wrapKey"])")});
    CHECK(types(text) == std::vector{Type::rsa, Type::p256, Type::p384, Type::p521, Type::ed25519, Type::secret});
    CHECK(types(Signer("ES256").jwk()) == std::vector{Type::p256});  // a single JWK instead of a set
    CHECK(types(jwks({Signer("ES256").jwk(R"(,"key_ops":["verify"])")})) == std::vector{Type::p256});
}

TEST_CASE("a file without a usable key is rejected with a specific error") {
    CHECK(parse_status("s3cr3t\n")
              .starts_with("file is neither PEM nor JSON; to use an HMAC secret, put it in a JWK Set"));
    CHECK(parse_status("").starts_with("file is neither PEM nor JSON"));
    CHECK(parse_status("{\"keys\":") == "file contains invalid JSON or a duplicate member name");
    CHECK(parse_status(R"({"keys":[],"keys":[]})") == "file contains invalid JSON or a duplicate member name");
    CHECK(parse_status(R"({"keys":{}})") == "'keys' must be an array");
    CHECK(parse_status(R"({"keys":[7]})") == "each element of 'keys' must be a JSON object");
    CHECK(parse_status("{}") == "file contains no supported signature verification key");
    CHECK(parse_status(R"({"keys":[]})") == "file contains no supported signature verification key");
    CHECK(parse_status(R"({"keys":[{"kty":"oct","k":"c2hvcnQ"}]})") == "HMAC secret must be at least 32 bytes long");
    CHECK(parse_status(R"({"keys":[{"kty":"oct","k":"="}]})") == "HMAC secret 'k' is missing or not valid base64url");
    CHECK(parse_status(R"({"keys":[{"kty":"EC","crv":"P-256","x":"AAAA","y":"AAAA"}]})") ==
          "JWK has missing or invalid key parameters");
    CHECK(parse_status(R"({"keys":[{"kty":"RSA","n":"AAAA"}]})") == "JWK has missing or invalid key parameters");
    CHECK(parse_status(R"({"keys":[{"kty":"RSA","n":"u7s","e":"AQAB"}]})") == "RSA key must have at least 2048 bits");
    CHECK(parse_status("-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n") ==
          "cannot parse public key or certificate");
    CHECK(parse_status("-----BEGIN PUBLIC KEY-----\nAAAA\n") == "file contains malformed PEM data");
    CHECK(parse_status("-----BEGIN DH PARAMETERS-----\nAAAA\n-----END DH PARAMETERS-----\n") ==
          "file contains no public key or certificate");
}

TEST_CASE("a JWK needs every parameter of its key type, with a valid length") {
    const auto member = [](const std::string& name, std::size_t bytes) {
        return ",\"" + name + "\":\"" + token_test::base64url(std::string(bytes, '\xff')) + "\"";
    };
    const std::string rsa = R"({"kty":"RSA")";
    const std::string ec = R"({"kty":"EC","crv":"P-256")";
    const std::string ed25519 = R"({"kty":"OKP","crv":"Ed25519")";
    for (const auto& key : {rsa + member("e", 3), rsa + member("n", 2'049) + member("e", 3),
                            rsa + member("n", 256) + member("e", 2'049), ec + member("y", 32), ec + member("x", 32),
                            ec + member("x", 32) + member("y", 31), ed25519, ed25519 + member("x", 31)}) {
        CAPTURE(key);
        CHECK(parse_status(key + "}") == "JWK has missing or invalid key parameters");
    }
}

TEST_CASE("a PEM key of an unsupported type is rejected") {
    const std::string secp256k1 =
        "MFYwEAYHKoZIzj0CAQYFK4EEAAoDQgAEHX6gNWrIN8KOG9vVLPIBLoIFRmODC2Kx\n"
        "RGTyaMK5QoJgrTONBR3XzuL/bDV+jCi3OgLBiIwDcfe9UAL+tgRbnQ==\n";
    const std::string ed448 =
        "MEMwBQYDK2VxAzoAzSY4K4Sbin+RuR1iYEIjHxxULTJSq6pvkpEf28mWUrFpa3So\n"
        "O4nehe0OcXj/LjFMtpqoNbEDmz4A\n";
    for (const auto& key : {secp256k1, ed448}) {
        CHECK(parse_status("-----BEGIN PUBLIC KEY-----\n" + key + "-----END PUBLIC KEY-----\n") ==
              "unsupported key type; use RSA, P-256, P-384, P-521 or Ed25519");
    }
}

TEST_CASE("an EC key whose point is not on the curve is rejected") {
    const std::string x(43, 'A');
    CHECK(parse_status(R"({"keys":[{"kty":"EC","crv":"P-256","x":")" + x + R"(","y":")" + x + R"("}]})") ==
          "JWK has missing or invalid key parameters");
}

TEST_CASE("an unusable key does not invalidate the other keys in a JWK Set") {
    const std::string weak = R"({"kty":"RSA","n":"u7s","e":"AQAB"})";
    const std::string short_secret = R"({"kty":"oct","k":"c2hvcnQ"})";
    CHECK(types(jwks({weak, Signer("ES256").jwk(), short_secret})) == std::vector{Type::p256});
    CHECK(parse_status(jwks({weak, short_secret})) == "RSA key must have at least 2048 bits");
}

TEST_CASE("RSA exponents below 3 are rejected") {
    auto text = Signer("RS256").jwk();
    const auto offset = text.find("\"e\":\"AQAB\"");
    REQUIRE(offset != std::string::npos);
    for (const std::string exponent : {"AQ", "AA", "Ag"}) {  // 1, 0 and 2
        auto forged = text;
        forged.replace(offset, 10, "\"e\":\"" + exponent + "\"");
        CHECK(parse_status(jwks({forged})) != "ok");
    }
    CHECK(parse_status(jwks({text})) == "ok");
}

}  // namespace jwt_key_set_test
