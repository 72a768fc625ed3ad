#include "store/postgres/client/binary.hpp"

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>

#include "base/big_endian.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::store {

void append_pg_int8(std::string& out, std::int64_t value) { base::append_big_endian(out, value); }

std::int64_t read_pg_integer(std::string_view bytes) {
    switch (bytes.size()) {
        case 1: return base::read_big_endian<std::int8_t>(bytes);
        case 2: return base::read_big_endian<std::int16_t>(bytes);
        case 4: return base::read_big_endian<std::int32_t>(bytes);
        default: return base::read_big_endian<std::int64_t>(bytes);
    }
}

std::string pg_text(std::string_view text) {
    std::string out(text);
    const bool is_utf8 = base::is_utf8(text);
    std::ranges::replace_if(out, [&](unsigned char c) { return c == 0 || (c >= 0x80 && !is_utf8); }, '?');
    return out;
}

std::string pg_identifier(std::string_view name) {
    return '"' + boost::replace_all_copy(std::string(name), "\"", "\"\"") + '"';
}

}  // namespace oncegate::store
