// Fuzzes the parser for JWT verification keys in PEM and JWK Set format.

#include "base/jwt/parser.hpp"
#include "fuzz.hpp"

void fuzz::run(std::string_view input) {
    using namespace oncegate::base;
    const auto keys = parse_token_keys(input);
    if (!keys) return expect(!keys.error().message.empty(), "a rejection includes an error message");
    expect(!keys->empty(), "an accepted file has at least one key");
    for (const auto& key : *keys) {
        const bool secret = key.type == TokenKey::Type::secret;
        expect(secret == (key.key == nullptr) && secret == !key.secret.empty(), "a key is a secret or a public key");
        if (secret) continue;
        const auto type = token_key_type(key.key.get());
        expect(type && *type == key.type, "the reported type matches the public key");
    }
}
