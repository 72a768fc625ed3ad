// Fuzzes JWT verification. A two-line input contains a JSON header and claims, which this target signs so that the
// claim checks are reached. A one-line input is used as a raw token and must be rejected.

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
    static const TokenRules instance = [] {
        TokenRules result;
        TokenKey key;
        key.type = TokenKey::Type::secret;
        key.secret = secret;
        result.keys.push_back(std::move(key));
        result.algorithms = {"HS256"};
        result.issuers = {"https://issuer.example"};
        result.audiences = {"payments"};
        return result;
    }();
    return instance;
}

std::string base64url(std::string_view bytes) {
    constexpr std::string_view alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    std::string out;
    unsigned bits = 0;
    unsigned bit_count = 0;
    for (const char c : bytes) {
        bits = (bits << 8U | static_cast<unsigned char>(c)) & 0xFFFFU;
        for (bit_count += 8; bit_count >= 6; bit_count -= 6) out += alphabet[bits >> (bit_count - 6) & 63U];
    }
    if (bit_count > 0) out += alphabet[bits << (6 - bit_count) & 63U];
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

/// Checks that the message can be sent as a quoted string in WWW-Authenticate (RFC 6750, section 3).
void check_error_message(const std::string& message) {
    const bool quotable = std::all_of(message.begin(), message.end(),
                                      [](char c) { return c >= 0x20 && c < 0x7F && c != '"' && c != '\\'; });
    fuzz::expect(!message.empty() && quotable, "the error message is valid in a header");
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto header = take_until(input, '\n');
    if (input.empty()) {
        const auto forged = verify_token(header, rules(), now);
        expect(!forged, "a forged token is rejected");
        return check_error_message(forged.error().message);
    }
    const auto claims = verify_token(signed_token(header, input), rules(), now);
    if (!claims) return check_error_message(claims.error().message);
    boost::system::error_code error;
    const auto parsed = json::parse({header.data(), header.size()}, error);
    expect(!error && parsed.is_object() && parsed.as_object().at("alg") == "HS256", "the algorithm is allowed");
    expect(claims->at("iss") == "https://issuer.example", "the issuer is allowed");
    const auto* exp = claims->if_contains("exp");
    if (exp != nullptr && exp->is_int64()) expect(exp->get_int64() > now - 61, "the token has not expired");
}
