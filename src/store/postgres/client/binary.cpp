#include "store/postgres/client/binary.hpp"

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>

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
    const bool is_utf8 = base::is_utf8(text);
    std::ranges::replace_if(
        out, [&](unsigned char c) { return c == 0 || (c >= 0x80 && !is_utf8); }, '?');
    return out;
}

std::string pg_identifier(std::string_view name) {
    return '"' + boost::replace_all_copy(std::string(name), "\"", "\"\"") + '"';
}

}  // namespace oncegate::store
