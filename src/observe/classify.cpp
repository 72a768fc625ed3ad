#include "observe/classify.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "http/target.hpp"

namespace oncegate::observe {

namespace {

bool is_lower(char c) { return c >= 'a' && c <= 'z'; }

/// Random letters differ from a word in their length or in a long run of consonants.
bool is_word(std::string_view letters) {
    if (letters.size() < 8) return true;
    std::size_t consonants = 0;
    for (const char c : letters) {
        consonants = std::string_view("aeiouy").contains(c) ? 0 : consonants + 1;
        if (consonants > 4) return false;
    }
    return letters.size() <= 16 && std::ranges::any_of(letters, [](char c) { return base::hex_value(c) < 0; });
}

/// Accepts up to five words, as in "payment_intents", "shop.v1.Orders" and "createOrder".
bool is_literal(std::string_view segment) {
    for (int words = 0; !segment.empty(); ++words) {
        if (words == 5) return false;
        base::take_while(segment, [](char c) { return c == '-' || c == '_' || c == '.' || c == ':'; });
        const bool has_capital = !segment.empty() && base::is_alpha(segment[0]) && !is_lower(segment[0]);
        if (has_capital) segment.remove_prefix(1);
        const auto letters = base::take_while(segment, is_lower);
        if (letters.size() < (has_capital ? 2U : 1U) || !is_word(letters)) return false;
        const auto digits = base::take_while(segment, base::is_digit).size();
        const bool is_version = letters == "v" || letters == "alpha" || letters == "beta" || letters == "oauth";
        if (digits > (is_version ? 2U : 0U)) return false;
    }
    return true;
}

/// Returns true for a Protocol Buffers name, such as "etcdserverpb.KV", in a gRPC, gRPC-Web or Connect call.
bool is_grpc_name(std::string_view segment, const http::Fields& fields) {
    const auto is_name_char = [](char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_' || c == '.'; };
    return !segment.empty() && base::is_alpha(segment[0]) && std::ranges::all_of(segment, is_name_char) &&
           (fields.find("Content-Type").value_or("").starts_with("application/grpc") ||
            fields.contains("Connect-Protocol-Version"));
}

}  // namespace

bool is_write(std::string_view method) {
    return !http::is_safe_method(method) && method != "PRI" && method != "PROPFIND" && method != "QUERY" &&
           method != "REPORT" && method != "SEARCH";
}

std::string endpoint_name(std::string_view method, std::string_view path, const http::Fields& fields) {
    if (method.size() > 16 || !path.starts_with('/')) return {};
    std::string name(method);
    name += ' ';
    while (base::consume(path, '/')) {
        const auto segment = base::take_while(path, [](char c) { return c != '/'; });
        name += '/';
        // The service and the method are the last two segments. A gateway's prefix can contain an identifier.
        const bool is_kept =
            is_literal(segment) || (is_grpc_name(segment, fields) && std::ranges::count(path, '/') < 2);
        name += is_kept ? segment : "{id}";
        if (name.size() > 200) return {};
    }
    return name;
}

}  // namespace oncegate::observe
