// What the store gives back may be damaged, or not ours: it is read whole or refused, and what was altered is noticed.
// The first byte chooses: a head, a kept request's, a fingerprint, a sealed value as it lies there, a value that is
// sealed and then altered, a file of keys.

#include <string>

#include "fuzz.hpp"
#include "store/encryption/envelope.hpp"
#include "store/record_codec.hpp"

namespace {

using namespace oncegate;

std::shared_ptr<const base::KeyRing> ring() {
    // Any 32 bytes will do; nothing is kept that they seal.
    static const auto keys = *base::KeyRing::parse("one:" + std::string(43, 'A') + "=\n", "keys");
    return keys;
}

void read_head(std::string_view bytes) {
    const auto response = store::decode_head(bytes);
    if (response) fuzz::expect(store::encode_head(*response) == bytes, "a head is what it was written as");
}

void read_request(std::string_view bytes) {
    const auto head = store::decode_request_head(bytes);
    if (head) fuzz::expect(store::encode_request_head(*head) == bytes, "a kept request is what it was written as");
}

void read_fingerprint(std::string_view bytes) {
    const auto fingerprint = store::decode_fingerprint(bytes);
    if (!fingerprint) return;
    fuzz::expect(store::encode_fingerprint(*fingerprint) == bytes, "a fingerprint is what it was written as");
    const auto rule = core::parse_fingerprint_spec(fingerprint->spec);
    if (rule)
        fuzz::expect(core::parse_fingerprint_spec(core::fingerprint_spec(*rule)).has_value(),
                     "a recipe that is known can be written");
}

/// Byte `at` of the sealed value is changed by `by`.
void seal_and_alter(std::string_view input) {
    static store::RecordCipher sealer(ring());
    const auto by = fuzz::take_until(input, ' ');
    store::AssociatedData part;
    part.number = static_cast<std::uint32_t>(by.size());
    auto sealed = *sealer.seal(part, input);
    const auto opened = sealer.open(part, sealed);
    fuzz::expect(opened && *opened == input, "what was sealed is opened as it was");
    if (by.empty()) return;
    std::size_t at = 0;
    for (const char c : by) at = at * 31 + static_cast<unsigned char>(c);
    sealed[at % sealed.size()] = static_cast<char>(sealed[at % sealed.size()] ^ (by.front() | 1));
    fuzz::expect(!sealer.open(part, sealed), "what was altered is not opened");
}

}  // namespace

void fuzz::run(std::string_view input) {
    if (input.empty()) return;
    const char choice = input.front();
    input.remove_prefix(1);
    switch (choice) {
        case 'h': return read_head(input);
        case 'r': return read_request(input);
        case 'f': return read_fingerprint(input);
        case 'a': return seal_and_alter(input);
        case 's': {
            store::RecordCipher sealer(ring());
            return expect(!sealer.open({}, input), "nobody else can seal");
        }
        case 'k': {
            const auto keys = base::KeyRing::parse(input, "keys");
            return expect(keys ? !(*keys)->empty() : !keys.error().message.empty(),
                          "a file has keys, or something is wrong");
        }
        default: return;
    }
}
