#include "store/postgres/client/binary.hpp"

#include <algorithm>

#include "base/text/encoding.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {

void append_pg_int8(std::string& out, std::int64_t value) { append_big_endian(out, value); }

std::int64_t read_pg_integer(std::string_view bytes) {
    std::uint64_t value = 0;
    for (const char byte : bytes) value = value << 8 | static_cast<std::uint8_t>(byte);
    switch (bytes.size()) {
        case 1: return static_cast<std::int8_t>(value);
        case 2: return static_cast<std::int16_t>(value);
        case 4: return static_cast<std::int32_t>(value);
        default: return static_cast<std::int64_t>(value);
    }
}

std::string pg_text(std::string_view text) {
    std::string out(text);
    if (base::is_utf8(text)) {
        std::replace(out.begin(), out.end(), '\0', '?');
        return out;
    }
    for (char& character : out)
        if (character == '\0' || static_cast<std::uint8_t>(character) >= 0x80) character = '?';
    return out;
}

std::string pg_identifier(std::string_view name) {
    std::string quoted = "\"";
    for (const char character : name) {
        if (character == '"') quoted.push_back('"');
        quoted.push_back(character);
    }
    quoted.push_back('"');
    return quoted;
}

}  // namespace oncegate::store
