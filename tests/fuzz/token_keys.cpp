// Files of keys that tokens are verified with: PEM, or a JWK Set.

#include "base/jwt/key_set.hpp"
#include "fuzz.hpp"

void fuzz::run(std::string_view input) {
    using namespace oncegate::base;
    const auto keys = parse_token_keys(input);
    if (!keys) return expect(!keys.error().message.empty(), "what is wrong with a file is told");
    expect(!keys->empty(), "a file that is taken has keys");
    for (const auto& key : *keys) {
        const bool secret = key.type == TokenKey::Type::secret;
        expect(secret == (key.key == nullptr) && secret == !key.secret.empty(), "a key is a secret or a public key");
        if (secret) continue;
        const auto type = token_key_type(key.key.get());
        expect(type && *type == key.type, "a public key is of the type that it is taken for");
    }
}
