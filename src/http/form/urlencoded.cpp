#include "http/form/urlencoded.hpp"

#include <algorithm>
#include "base/text/ascii.hpp"

namespace oncegate::http {

bool UrlencodedReader::next(UrlencodedPair& pair) {
    while (!rest_.empty() && ++pairs_ <= pairs_max) {
        pair.value = base::take_until(rest_, '&');
        if (pair.value.empty()) continue;
        pair.name = base::take_until(pair.value, '=');
        return true;
    }
    return false;
}

bool urlencoded_equals(std::string_view encoded, std::string_view text) {
    if (encoded.size() < text.size()) return false;  // Decoding never increases the length.
    UrlencodedBytes bytes(encoded);
    for (const char c : text) {
        if (bytes.at_end() || bytes.next() != c) return false;
    }
    return bytes.at_end();
}

std::string decode_urlencoded(std::string_view encoded, std::size_t max_bytes, UrlencodedBytes::Plus plus) {
    std::string text;
    text.reserve(std::min(encoded.size(), max_bytes));
    UrlencodedBytes bytes(encoded, plus);
    while (!bytes.at_end() && text.size() < max_bytes) text.push_back(bytes.next());
    return text;
}

}  // namespace oncegate::http
