// Signed tokens. An input is header and claims as JSON texts, a line each: they are signed here, so that what is in
// them is judged and not only that nobody signed them. Another input is a token as it came, which nobody can have
// signed.

#include <openssl/hmac.h>

#include <boost/json.hpp>
#include <string>

#include "base/jwt/verifier.hpp"
#include "fuzz.hpp"

namespace {

namespace json = boost::json;
using namespace oncegate::base;

constexpr std::int64_t now = 1'700'000'000;
constexpr std::string_view secret = "only for this run: 0123456789abcdef0123456789abcdef";

const TokenRules& rules() {
    static const TokenRules all = [] {
        TokenRules made;
        TokenKey key;
        key.type = TokenKey::Type::secret;
        key.secret = secret;
        made.keys.push_back(std::move(key));
        made.algorithms = {"HS256"};
        made.issuers = {"https://issuer.example"};
        made.audiences = {"payments"};
        return made;
    }();
    return all;
}

std::string base64url(std::string_view bytes) {
    constexpr std::string_view alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    std::string out;
    unsigned bits = 0;
    unsigned held = 0;
    for (const char c : bytes) {
        bits = (bits << 8U | static_cast<unsigned char>(c)) & 0xFFFFU;
        for (held += 8; held >= 6; held -= 6) out += alphabet[bits >> (held - 6) & 63U];
    }
    if (held > 0) out += alphabet[bits << (6 - held) & 63U];
    return out;
}

std::string signed_token(std::string_view header, std::string_view claims) {
    const std::string text = base64url(header) + "." + base64url(claims);
    std::array<unsigned char, EVP_MAX_MD_SIZE> mac{};
    unsigned size = 0;
    HMAC(EVP_sha256(), secret.data(), static_cast<int>(secret.size()),
         reinterpret_cast<const unsigned char*>(text.data()), text.size(), mac.data(), &size);
    return text + "." + base64url({reinterpret_cast<const char*>(mac.data()), size});
}

/// It goes to the client within quotes (RFC 6750 §3).
void check_refusal(const std::string& why) {
    const bool quotable =
        std::all_of(why.begin(), why.end(), [](char c) { return c >= 0x20 && c < 0x7F && c != '"' && c != '\\'; });
    fuzz::expect(!why.empty() && quotable, "a refusal can stand in a header field");
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto header = take_until(input, '\n');
    if (input.empty()) {
        const auto forged = verify_token(header, rules(), now);
        expect(!forged, "a token that nobody signed is refused");
        return check_refusal(forged.error().message);
    }
    const auto claims = verify_token(signed_token(header, input), rules(), now);
    if (!claims) return check_refusal(claims.error().message);
    boost::system::error_code error;
    const auto parsed = json::parse({header.data(), header.size()}, error);
    expect(!error && parsed.is_object() && parsed.as_object().at("alg") == "HS256",
           "the algorithm is the accepted one");
    expect(claims->at("iss") == "https://issuer.example", "the issuer is the accepted one");
    const auto* exp = claims->if_contains("exp");
    if (exp != nullptr && exp->is_int64()) expect(exp->get_int64() > now - 61, "the token has not expired");
}
