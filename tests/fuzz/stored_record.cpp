// Fuzzes the decoders for stored data, which may be corrupt or forged. The first input byte selects the test: response
// head (h), stored request head (r), fingerprint (f), request summary (m), tampered ciphertext (a), arbitrary
// ciphertext (s) or key file (k).

#include <string>

#include "core/record/summary.hpp"
#include "fuzz.hpp"
#include "store/encryption/envelope.hpp"
#include "store/record_codec.hpp"

namespace {

using namespace oncegate;

std::shared_ptr<const base::KeyRing> key_ring() {
    // A fixed key is sufficient, because the ciphertext is never stored.
    static const auto keys = *base::KeyRing::parse("one:" + std::string(43, 'A') + "=\n", "keys");
    return keys;
}

void check_response_head(std::string_view bytes) {
    const auto response = store::decode_head(bytes);
    if (response) fuzz::expect(store::encode_head(*response) == bytes, "the response head round-trips");
}

void check_request_head(std::string_view bytes) {
    const auto stored = store::decode_request_head(bytes);
    if (!stored) return;
    fuzz::expect(store::encode_request_head(stored->head, stored->verified_scheme) == bytes,
                 "the stored request head round-trips");
}

void check_fingerprint(std::string_view bytes) {
    const auto fingerprint = store::decode_fingerprint(bytes);
    if (!fingerprint) return;
    fuzz::expect(store::encode_fingerprint(*fingerprint) == bytes, "the fingerprint round-trips");
    const auto rule = core::parse_fingerprint_spec(fingerprint->spec);
    if (rule)
        fuzz::expect(core::parse_fingerprint_spec(core::fingerprint_spec(*rule)).has_value(),
                     "a formatted fingerprint spec can be parsed");
}

void check_summary(std::string_view bytes) {
    core::decode_summary(bytes);
    http::RequestHead head;
    head.method = bytes;
    const auto summary = core::decode_summary(core::encode_summary({head}, {}));
    fuzz::expect(summary && summary->method.size() <= core::max_summary_value_bytes, "any value can be stored");
}

/// Encrypts the input, then corrupts one byte. The text before the first space selects the byte and the bits to flip.
void check_tampering(std::string_view input) {
    static store::RecordCipher cipher(key_ring());
    const auto mutation = fuzz::take_until(input, ' ');
    store::AssociatedData associated;
    associated.number = static_cast<std::uint32_t>(mutation.size());
    auto ciphertext = *cipher.seal(associated, input);
    const auto plaintext = cipher.open(associated, ciphertext);
    fuzz::expect(plaintext && *plaintext == input, "decryption returns the original plaintext");
    if (mutation.empty()) return;
    std::size_t index = 0;
    for (const char c : mutation) index = index * 31 + static_cast<unsigned char>(c);
    ciphertext[index % ciphertext.size()] =
        static_cast<char>(ciphertext[index % ciphertext.size()] ^ (mutation.front() | 1));
    fuzz::expect(!cipher.open(associated, ciphertext), "tampered ciphertext is rejected");
}

}  // namespace

void fuzz::run(std::string_view input) {
    if (input.empty()) return;
    const char mode = input.front();
    input.remove_prefix(1);
    switch (mode) {
        case 'h': return check_response_head(input);
        case 'r': return check_request_head(input);
        case 'f': return check_fingerprint(input);
        case 'm': return check_summary(input);
        case 'a': return check_tampering(input);
        case 's': {
            store::RecordCipher cipher(key_ring());
            return expect(!cipher.open({}, input), "forged ciphertext is rejected");
        }
        case 'k': {
            const auto keys = base::KeyRing::parse(input, "keys");
            return expect(keys ? !(*keys)->empty() : !keys.error().message.empty(),
                          "parsing returns at least one key or an error message");
        }
        default: return;
    }
}
