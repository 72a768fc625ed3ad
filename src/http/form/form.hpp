#pragma once
// Digests and field lookup for HTML form bodies: application/x-www-form-urlencoded (WHATWG URL, section 5) and
// multipart/form-data (RFC 7578). Escaping and the multipart boundary do not affect the results.
//
// URL-encoded data has no syntax errors: an invalid percent escape is treated literally, and the decoded bytes need not
// be UTF-8.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/hash.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::http {

inline constexpr std::string_view urlencoded_type = "application/x-www-form-urlencoded";

/// The maximum size of a URL-encoded form for form_digest(), which also accepts at most 10,000 pairs. A multipart form
/// is always limited to 1,000 parts. A body that exceeds a limit is treated as malformed.
inline constexpr std::size_t max_urlencoded_bytes = 1U << 20;

/// Hashes the names and values of a form in order, including each multipart part's file name and headers. Returns
/// nullopt if the body is not a well-formed form; the caller then compares the raw bytes. Runs in linear time and does
/// not copy the values.
std::optional<base::Digest> form_digest(std::string_view content_type, std::string_view body);

/// The maximum number of values that form_values() and query_values() return. Two values are enough to detect that a
/// request supplies its idempotency key more than once.
inline constexpr std::size_t max_form_values = 2;
/// form_values() and query_values() truncate each value to this size, which exceeds that of any valid idempotency key.
inline constexpr std::size_t max_form_value_bytes = 64U << 10;

/// Returns the decoded values of the field `name` in order, or nullopt if the body is not a valid form. The time is
/// linear in the size of the body, which is not limited.
std::optional<std::vector<std::string>> form_values(std::string_view content_type, std::string_view body,
                                                    std::string_view name);

/// Returns the decoded values of the query parameter `name`. `query` must not include the leading '?'.
std::vector<std::string> query_values(std::string_view query, std::string_view name);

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

/// Iterates over name-value pairs. Empty pairs are skipped but count towards `max_pairs`.
class UrlencodedReader {
 public:
    /// The maximum number of name-value pairs to read. It limits the parsing time, so that one request cannot stall
    /// other requests on the same thread.
    static constexpr std::size_t max_pairs = 10'000;

    explicit UrlencodedReader(std::string_view text) : rest_(text) {}

    /// Reads the next pair. Returns false at the end of the input or if `max_pairs` is exceeded.
    bool next(UrlencodedPair& pair);

    bool too_many() const { return pairs_ > max_pairs; }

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
