// Tests JWT verification with the RFC examples, every supported algorithm and known attacks (RFC 8725, section 2).

#include "base/jwt/verifier.hpp"

#include <array>

#include "base/jwt/algorithm.hpp"
#include "base/jwt/parser.hpp"
#include "base/jwt/token_signer.hpp"
#include "base/text/encoding.hpp"
#include "support/catch.hpp"

namespace jwt_verifier_test {

using namespace oncegate::base;
using token_test::base64url;
using token_test::jwks;
using token_test::Signer;

namespace {

constexpr std::int64_t now = 1'300'819'000;  // The RFC 7515 examples expire at 1300819380.

/// The payload of the examples in RFC 7515, appendix A.
const std::string rfc_payload =
    "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ";

TokenRules make_rules(const std::string& file) {
    auto keys = parse_token_keys(file);
    UNSCOPED_INFO((keys.has_error() ? keys.error().message : std::string()));
    REQUIRE(keys.has_value());
    TokenRules rules;
    rules.keys = std::move(*keys);
    return rules;
}

/// Returns "ok" for a valid token, or the error message.
std::string verify(const std::string& token, const TokenRules& rules, std::int64_t time = now) {
    const auto claims = verify_token(token, rules, time);
    return claims.has_value() ? "ok" : claims.error().message;
}

bool is_rejected(const std::string& token, const TokenRules& rules) { return verify(token, rules) != "ok"; }

}  // namespace

TEST_CASE("the examples of RFC 7515 appendix A are verified") {
    const auto secret = make_rules(jwks(
        {R"({"kty":"oct","k":"AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow"})"}));
    const std::string hs256 =
        "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9." + rfc_payload + ".dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
    const auto claims = verify_token(hs256, secret, now);
    REQUIRE(claims.has_value());
    CHECK(claims->at("iss") == "joe");
    CHECK(claims->at("http://example.com/is_root") == true);

    const auto rsa = make_rules(
        R"({"kty":"RSA","e":"AQAB","n":"ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ"})");
    const std::string rs256 =
        "eyJhbGciOiJSUzI1NiJ9." + rfc_payload +
        ".cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUA"
        "r7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--"
        "x"
        "i12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_"
        "IoypG"
        "lUPQGe77Rw";
    CHECK(verify(rs256, rsa) == "ok");

    const auto ec = make_rules(
        R"({"kty":"EC","crv":"P-256","x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU","y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"})");
    const std::string es256 = "eyJhbGciOiJFUzI1NiJ9." + rfc_payload +
                              ".DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q";
    CHECK(verify(es256, ec) == "ok");
    CHECK(verify(es256, rsa) == "The token's signature algorithm is not allowed");

    CHECK(is_rejected("eyJhbGciOiJub25lIn0." + rfc_payload + ".", secret));  // the unsigned token in A.5
}

TEST_CASE("the example of RFC 8037 appendix A is verified") {
    const auto keys =
        parse_token_keys(R"({"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"})");
    REQUIRE(keys.has_value());
    const auto signature = decode_base64(
        "hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg", Base64::url);
    REQUIRE(signature);
    const auto* algorithm = find_jwt_algorithm("EdDSA");
    REQUIRE(algorithm != nullptr);
    // The example's payload is not JSON, so only the signature can be checked.
    const std::string message = "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc";
    CHECK(verify_signature(*algorithm, keys->front(), message, *signature));
    CHECK_FALSE(verify_signature(*algorithm, keys->front(), message + "A", *signature));
}

TEST_CASE("every algorithm accepts a valid signature and rejects forged tokens") {
    const auto name = GENERATE(as<std::string>(), "HS256", "HS384", "HS512", "RS256", "RS384", "RS512", "PS256",
                               "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA");
    CAPTURE(name);
    const Signer signer(name);
    const Signer other_signer(name);
    const auto rules = make_rules(jwks({signer.jwk()}));
    CHECK(verify(signer.sign(R"({"sub":"alice"})"), rules) == "ok");
    CHECK(is_rejected(other_signer.sign(R"({"sub":"alice"})"), rules));

    auto tampered = signer.sign(R"({"sub":"alice"})");
    const auto dot = tampered.find('.');
    tampered.replace(dot + 1, tampered.rfind('.') - dot - 1, base64url(R"({"sub":"malory"})"));
    CHECK(is_rejected(tampered, rules));
    auto truncated = signer.sign(R"({"sub":"alice"})");
    truncated.resize(truncated.rfind('.') + 1);
    CHECK(is_rejected(truncated, rules));

    auto pem_rules = make_rules(name.starts_with("HS") ? jwks({signer.jwk()}) : signer.public_pem());
    CHECK(verify(signer.sign(R"({"sub":"alice"})"), pem_rules) == "ok");
    pem_rules.algorithms = {name == "RS256" ? "PS256" : "RS256"};
    CHECK(verify(signer.sign(R"({"sub":"alice"})"), pem_rules) == "The token's signature algorithm is not allowed");
}

TEST_CASE("a public key is never used as an HMAC secret") {
    const Signer rsa("RS256");
    const auto pem = rsa.public_pem();
    const auto rules = make_rules(pem);
    const auto jwk = std::string(R"({"kty":"oct","k":")").append(base64url(pem)).append("\"}");
    // In an algorithm confusion attack, the attacker uses the PEM text of the public key as the HMAC secret.
    const auto* hs256 = find_jwt_algorithm("HS256");
    CHECK_FALSE(is_compatible(rules.keys.front(), *hs256));
    const auto message = base64url(R"({"alg":"HS256"})").append(".").append(base64url(R"({"sub":"alice"})"));
    std::array<unsigned char, 32> mac{};
    std::size_t size = 0;
    REQUIRE(EVP_Q_mac(nullptr, "HMAC", nullptr, "SHA256", nullptr, pem.data(), pem.size(),
                      reinterpret_cast<const unsigned char*>(message.data()), message.size(), mac.data(), mac.size(),
                      &size) != nullptr);
    const std::string signature(reinterpret_cast<const char*>(mac.data()), size);
    const auto token = std::string(message).append(".").append(base64url(signature));
    CHECK(verify(token, make_rules(jwks({jwk}))) == "ok");  // Confirm that the HMAC itself is correct.
    CHECK(verify(token, rules) == "The token's signature algorithm is not allowed");
}

TEST_CASE("a token is rejected if alg is none, missing or invalid") {
    const Signer signer("HS256");
    const auto rules = make_rules(jwks({signer.jwk()}));
    for (const auto* alg : {"none", "None", "NONE", "nOnE", "hs256", ""}) {
        CAPTURE(alg);
        const auto header = std::string("{\"alg\":\"").append(alg).append("\"}");
        CHECK(is_rejected(base64url(header).append(".").append(base64url("{}")).append("."), rules));
        CHECK(is_rejected(signer.sign(header, "{}"), rules));
    }
    CHECK(is_rejected(signer.sign(R"({"typ":"JWT"})", "{}"), rules));
    CHECK(is_rejected(signer.sign(R"({"alg":["HS256"]})", "{}"), rules));
}

TEST_CASE("a token with critical extensions is rejected") {
    const Signer signer("HS256");
    const auto rules = make_rules(jwks({signer.jwk()}));
    CHECK(verify(signer.sign(R"({"alg":"HS256","crit":["b64"],"b64":false})", "{}"), rules) ==
          "The token requires an unsupported extension");
    CHECK(is_rejected(signer.sign(R"({"alg":"HS256","crit":[]})", "{}"), rules));
}

TEST_CASE("malformed and ambiguous tokens are rejected") {
    const Signer signer("HS256");
    const auto rules = make_rules(jwks({signer.jwk()}));
    const auto valid = signer.sign(R"({"sub":"alice"})");
    REQUIRE(verify(valid, rules) == "ok");
    CHECK(is_rejected(signer.sign(R"({"sub":"alice","sub":"malory"})"), rules));
    CHECK(is_rejected(signer.sign(R"({"a":{"b":1,"b":2}})"), rules));
    CHECK(is_rejected(signer.sign(R"({"alg":"none","alg":"HS256"})", "{}"), rules));
    CHECK(is_rejected(signer.sign(R"({"\u0061lg":"none","alg":"HS256"})", "{}"), rules));
    CHECK(is_rejected(signer.sign(R"({"sub":"alice"} x)"), rules));
    CHECK(is_rejected(signer.sign(R"(["sub"])"), rules));
    CHECK(is_rejected(signer.sign("{'sub':1}"), rules));
    CHECK(is_rejected(signer.sign("{\"sub\":\"\xff\"}"), rules));
    CHECK(is_rejected(valid + "==", rules));
    CHECK(is_rejected(valid + ".", rules));
    CHECK(is_rejected(" " + valid, rules));
    CHECK(is_rejected(valid.substr(0, valid.rfind('.')), rules));
    CHECK(is_rejected(valid.substr(0, valid.find('.')), rules));
    CHECK(is_rejected("", rules));
    CHECK(is_rejected("..", rules));
    CHECK(is_rejected(valid + std::string(max_token_bytes, 'A'), rules));
    CHECK(is_rejected(signer.sign("{\"a\":" + std::string(100, '[') + std::string(100, ']') + "}"), rules));
    std::string deep(2'000, '[');
    CHECK(is_rejected(signer.sign("{\"a\":" + deep + "}"), rules));
}

TEST_CASE("only canonical base64url is accepted") {
    CHECK(decode_base64("", Base64::url).value() == "");
    CHECK(decode_base64("Zg", Base64::url).value() == "f");
    CHECK(decode_base64("Zm9v", Base64::url).value() == "foo");
    CHECK(decode_base64("-_8", Base64::url).value() == "\xfb\xff");
    // The cases cover an invalid length, padding, the standard alphabet, white space and non-zero pad bits.
    for (const auto* text : {"Z", "Zg==", "Zm9v=", "+/8", "Zm9v\n", "Zm 9", "Zh", "Zm9"}) {
        CAPTURE(text);
        CHECK_FALSE(decode_base64(text, Base64::url).has_value());
    }
}

TEST_CASE("nbf and exp are enforced with 60 seconds of leeway") {
    const Signer signer("HS256");
    const auto rules = make_rules(jwks({signer.jwk()}));
    const auto token = signer.sign(R"({"nbf":1000000,"exp":1000600})");
    CHECK(verify(token, rules, 1'000'300) == "ok");
    CHECK(verify(token, rules, 1'000'659) == "ok");
    CHECK(verify(token, rules, 1'000'660) == "The token has expired");
    CHECK(verify(token, rules, 999'940) == "ok");
    CHECK(verify(token, rules, 999'939) == "The token is not valid yet");
    CHECK(verify(signer.sign(R"({"exp":1000600.5})"), rules, 1'000'660) == "ok");
    CHECK(verify(signer.sign(R"({"sub":"forever"})"), rules, 1LL << 40) == "ok");
    CHECK(verify(signer.sign(R"({"exp":"1000600"})"), rules, 0) == "The token is malformed");
    CHECK(verify(signer.sign(R"({"exp":null})"), rules, 0) == "The token is malformed");
    CHECK(verify(signer.sign(R"({"exp":-1})"), rules) == "The token has expired");
    CHECK(verify(signer.sign(R"({"exp":1e400})"), rules) == "The token is malformed");
    CHECK(verify(signer.sign(R"({"nbf":"1000000"})"), rules) == "The token is malformed");
    CHECK(verify(signer.sign(R"({"nbf":18446744073709551615})"), rules) == "The token is not valid yet");
}

TEST_CASE("issuer and audience are checked when configured") {
    const Signer signer("HS256");
    auto rules = make_rules(jwks({signer.jwk()}));
    rules.issuers = {"https://a.example", "https://b.example"};
    rules.audiences = {"payments", "orders"};
    const auto verify_claims = [&](const std::string& claims) { return verify(signer.sign(claims), rules); };
    CHECK(verify_claims(R"({"iss":"https://b.example","aud":"payments"})") == "ok");
    CHECK(verify_claims(R"({"iss":"https://a.example","aud":["other","orders"]})") == "ok");
    CHECK(verify_claims(R"({"iss":"https://c.example","aud":"payments"})") ==
          "The token's issuer is missing or not allowed");
    CHECK(verify_claims(R"({"aud":"payments"})") == "The token's issuer is missing or not allowed");
    CHECK(verify_claims(R"({"iss":["https://a.example"],"aud":"payments"})") != "ok");
    CHECK(verify_claims(R"({"iss":"https://a.example","aud":"other"})") ==
          "The token's audience is missing or not allowed");
    CHECK(verify_claims(R"({"iss":"https://a.example","aud":[]})") == "The token's audience is missing or not allowed");
    CHECK(verify_claims(R"({"iss":"https://a.example","aud":[7]})") ==
          "The token's audience is missing or not allowed");
    CHECK(verify_claims(R"({"iss":"https://a.example","aud":7})") == "The token's audience is missing or not allowed");
    CHECK(verify_claims(R"({"iss":"https://a.example"})") == "The token's audience is missing or not allowed");
}

TEST_CASE("a JWT's kid header selects the verification key, and all compatible keys are tried without it") {
    const Signer first("ES256");
    const Signer second("ES256");
    const auto rules = make_rules(jwks({first.jwk(R"(,"kid":"one")"), second.jwk(R"(,"kid":"two","use":"sig")")}));
    const auto sign_with_kid = [](const Signer& signer, const std::string& kid) {
        return signer.sign(std::string(R"({"alg":"ES256","kid":")").append(kid).append("\"}"), "{}");
    };
    CHECK(verify(sign_with_kid(first, "one"), rules) == "ok");
    CHECK(verify(sign_with_kid(second, "two"), rules) == "ok");
    CHECK(is_rejected(sign_with_kid(first, "two"), rules));
    // The key is known, so fetching the keys again would not help.
    CHECK_FALSE(verify_token(sign_with_kid(second, "one"), rules, now).error().unknown_key);
    CHECK(is_rejected(sign_with_kid(first, "three"), rules));
    CHECK(verify(second.sign("{}"), rules) == "ok");
    CHECK(verify(sign_with_kid(second, "whatever"), make_rules(second.public_pem())) == "ok");
    CHECK(is_rejected(second.sign(R"({"alg":"ES256","kid":2})", "{}"), rules));
}

TEST_CASE("a key restricted to one algorithm cannot verify another") {
    const Signer signer("RS256");
    const auto rules = make_rules(jwks({signer.jwk(R"(,"alg":"RS512")")}));
    CHECK(verify(signer.sign("{}"), rules) == "The token's signature algorithm is not allowed");
    TokenRules restricted = make_rules(signer.public_pem());
    CHECK(can_verify(restricted));
    restricted.algorithms = {"ES256"};
    CHECK_FALSE(can_verify(restricted));
}

TEST_CASE("a numeric claim that exceeds 64 bits is returned as a string") {
    const Signer signer("HS256");
    const auto rules = make_rules(jwks({signer.jwk()}));
    const auto claims = verify_token(
        signer.sign(R"({"a":{"sub":1.5},"tenant":123456789012345678901234567890,"n":7,"big":18446744073709551615})"),
        rules, now);
    REQUIRE(claims.has_value());
    CHECK(claims->at("tenant") == "123456789012345678901234567890");
    CHECK(claims->at("n") == 7);
    CHECK(claims->at("big") == 18446744073709551615ULL);
}

TEST_CASE("fetched keys are accepted in addition to the configured keys") {
    const Signer configured("ES256");
    const Signer provider("ES256");
    const Signer attacker("ES256");
    const auto rules = make_rules(configured.public_pem());
    const std::vector<SharedTokenKeys> fetched{
        std::make_shared<std::vector<TokenKey>>(),
        std::make_shared<std::vector<TokenKey>>(make_rules(provider.public_pem()).keys)};
    CHECK(verify_token(configured.sign("{}"), rules, now, fetched).has_value());
    CHECK(verify_token(provider.sign("{}"), rules, now, fetched).has_value());
    CHECK(verify_token(attacker.sign("{}"), rules, now, fetched).has_error());
    CHECK(is_rejected(provider.sign("{}"), rules));
}

TEST_CASE("the claimed issuer is read without verification, and is empty if it is missing or malformed") {
    const auto forged = [](const std::string& payload) {
        return base64url(R"({"alg":"HS256"})") + "." + payload + ".AAAA";
    };
    CHECK(claimed_issuer(forged(rfc_payload)) == "joe");
    for (const auto* claims : {"{}", R"({"iss":1})", R"({"a":{"iss":"joe"}})", R"(["joe"])", R"({"iss":"joe")"}) {
        INFO(claims);
        CHECK(claimed_issuer(forged(base64url(claims))).empty());
    }
    CHECK(claimed_issuer(rfc_payload).empty());
    CHECK(claimed_issuer(forged(rfc_payload) + std::string(max_token_bytes, 'A')).empty());
}

TEST_CASE("a secret that is shorter than the hash verifies no token") {
    const auto rules = make_rules(jwks({R"({"kty":"oct","k":")" + base64url(std::string(63, 's')) + "\"}"}));
    CHECK(is_compatible(rules.keys.front(), *find_jwt_algorithm("HS384")));
    CHECK_FALSE(is_compatible(rules.keys.front(), *find_jwt_algorithm("HS512")));  // RFC 7518, section 3.2
}

TEST_CASE("the supported algorithms are those that the manual lists") {
    const std::vector<std::string> documented{"HS256", "HS384", "HS512", "RS256", "RS384", "RS512", "PS256",
                                              "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "Ed25519"};
    CHECK_THAT(token_algorithms(), Catch::Matchers::UnorderedEquals(documented));
}

}  // namespace jwt_verifier_test
