#pragma once
// Parses application/x-www-form-urlencoded data without copying it (WHATWG URL, section 5.1). There are no syntax
// errors: an invalid percent escape is treated literally, and the decoded bytes need not be UTF-8.

#include <string>
#include <string_view>
#include "base/text/hex.hpp"

namespace oncegate::http {

/// Decodes a name or value one byte at a time.
class UrlencodedBytes {
 public:
    enum class Plus : bool { is_plus, is_space };

    explicit UrlencodedBytes(std::string_view encoded, Plus plus = Plus::is_space) : rest_(encoded), plus_(plus) {}

    bool at_end() const { return rest_.empty(); }

    /// Returns the next decoded byte. Requires `!at_end()`.
    char next() {
        const char c = rest_.front();
        if (const int byte = c == '%' ? base::hex_byte(rest_.substr(1)) : -1; byte >= 0) {
            rest_.remove_prefix(3);
            return static_cast<char>(byte);
        }
        rest_.remove_prefix(1);
        return c == '+' && plus_ == Plus::is_space ? ' ' : c;
    }

 private:
    std::string_view rest_;
    Plus plus_;
};

/// A name and its value, both still encoded.
struct UrlencodedPair {
    std::string_view name;
    std::string_view value;
};

/// Iterates over name-value pairs. Empty pairs are skipped but count towards `pairs_max`.
class UrlencodedReader {
 public:
    /// The maximum number of name-value pairs to read. It limits the parsing time, so that one request cannot stall
    /// other requests on the same thread.
    static constexpr std::size_t pairs_max = 10'000;

    explicit UrlencodedReader(std::string_view text) : rest_(text) {}

    /// Reads the next pair. Returns false at the end of the input or if `pairs_max` is exceeded.
    bool next(UrlencodedPair& pair);

    bool too_many() const { return pairs_ > pairs_max; }

 private:
    std::string_view rest_;
    std::size_t pairs_ = 0;
};

/// Returns true if `encoded` decodes to `text`.
bool urlencoded_equals(std::string_view encoded, std::string_view text);

/// Decodes `encoded` and truncates the result to `max_bytes`.
std::string decode_urlencoded(std::string_view encoded, std::size_t max_bytes,
                              UrlencodedBytes::Plus plus = UrlencodedBytes::Plus::is_space);

}  // namespace oncegate::http
