#pragma once
// Types for the head (start line and headers) of an HTTP request or response. Header order, name case and duplicates
// are preserved, because a replayed response must match the original line by line. Header values are stored unparsed.

#include <cstdint>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/text/ascii.hpp"

namespace oncegate::http {

/// A view of one field line. Modifying the owning Fields object invalidates it.
struct FieldView {
    std::string_view name;
    std::string_view value;  ///< The value as received, including non-ASCII bytes, without surrounding white space.

    friend bool operator==(const FieldView&, const FieldView&) = default;
};

/// An ordered list of field lines. Lookups are case-insensitive, but the original case is preserved. All names and
/// values share one buffer, so the list uses two heap blocks regardless of its length.
class Fields {
 public:
    class const_iterator {
     public:
        using iterator_category = std::input_iterator_tag;
        using value_type = FieldView;
        using difference_type = std::ptrdiff_t;
        using pointer = const FieldView*;
        using reference = FieldView;

        const_iterator(const Fields* owner, std::size_t index) : owner_(owner), index_(index) {}
        FieldView operator*() const { return (*owner_)[index_]; }
        const_iterator& operator++() {
            ++index_;
            return *this;
        }
        const_iterator operator++(int) {
            auto old = *this;
            ++index_;
            return old;
        }
        friend bool operator==(const const_iterator& a, const const_iterator& b) { return a.index_ == b.index_; }

     private:
        const Fields* owner_;
        std::size_t index_;
    };

    Fields() = default;
    Fields(std::initializer_list<FieldView> lines) {
        for (const auto& line : lines) add(line.name, line.value);
    }

    void reserve(std::size_t lines, std::size_t bytes) {
        lines_.reserve(lines);
        text_.reserve(bytes);
    }

    /// Appends a header and keeps any existing headers of the same name. The arguments must not point into this object.
    void add(std::string_view name, std::string_view value);

    /// Removes all headers called `name` and appends one with `value`. The arguments must not point into this object.
    void set(std::string_view name, std::string_view value);

    /// Removes all headers called `name` and returns the number removed.
    std::size_t remove(std::string_view name);

    /// Removes all headers for which `predicate(FieldView)` is true and returns the number removed.
    template <class Predicate>
    std::size_t remove_if(Predicate predicate) {
        return std::erase_if(lines_, [&](const Line& line) { return predicate(view(line)); });
    }

    /// Returns the value of the first header called `name`, or nullopt if there is no such header.
    std::optional<std::string_view> find(std::string_view name) const {
        return may_contain(name) ? search(name) : std::nullopt;
    }

    std::size_t count(std::string_view name) const;
    bool contains(std::string_view name) const { return find(name).has_value(); }

    /// Returns all values of `name` joined by ", " (RFC 9110, section 5.3), or nullopt if the field is absent.
    std::optional<std::string> combined(std::string_view name) const;

    std::size_t size() const { return lines_.size(); }
    /// Returns the heap memory in use, excluding the object itself.
    std::size_t memory_bytes() const { return text_.capacity() + lines_.capacity() * sizeof(Line); }
    /// Returns an upper bound for the total size of all names and values.
    std::size_t text_bytes() const { return text_.size(); }
    bool empty() const { return lines_.empty(); }
    FieldView operator[](std::size_t index) const { return view(lines_[index]); }
    const_iterator begin() const { return const_iterator(this, 0); }
    const_iterator end() const { return const_iterator(this, lines_.size()); }

    /// Returns true if both lists have the same headers in the same order. Names and values are compared byte for byte.
    friend bool operator==(const Fields& a, const Fields& b);

 private:
    /// The location of a field line in `text_`. The value directly follows the name.
    struct Line {
        std::uint32_t offset, name_bytes, value_bytes;
    };
    FieldView view(const Line& line) const {
        const char* name = text_.data() + line.offset;
        return {{name, line.name_bytes}, {name + line.name_bytes, line.value_bytes}};
    }
    /// Returns the bit that represents a header name in the Bloom filter `name_bits_`. The name's case is ignored.
    static constexpr std::uint64_t name_bit(std::string_view name) {
        return 1ULL << (name.empty() ? 0 : (name.size() * 5 + (static_cast<unsigned char>(name.back()) & 31U)) % 64);
    }
    bool may_contain(std::string_view name) const { return (name_bits_ & name_bit(name)) != 0; }
    std::optional<std::string_view> search(std::string_view name) const;

    std::string text_;
    std::vector<Line> lines_;
    /// A Bloom filter of the header names. Most lookups are for absent headers, and the filter lets them skip the
    /// search.
    std::uint64_t name_bits_ = 0;
};

enum class HttpVersion : std::uint8_t { http10, http11, http2 };

/// Returns the version number as it appears in Via, such as "1.1" or "2".
constexpr std::string_view version_number(HttpVersion version) {
    return version == HttpVersion::http2 ? "2" : version == HttpVersion::http11 ? "1.1" : "1.0";
}

struct RequestHead {
    std::string method;
    std::string target;  ///< The request target (usually the path and query), exactly as received.
    HttpVersion version = HttpVersion::http11;
    Fields fields;
};

struct ResponseHead {
    HttpVersion version = HttpVersion::http11;
    int status = 0;
    std::string reason;
    Fields fields;
};

/// Returns a head with `status`, its standard reason phrase and `fields`.
ResponseHead response_head(int status, Fields fields = {});

/// Indicates whether the server may have processed a request that received no complete response.
enum class SendState : std::uint8_t {
    not_sent,  ///< The server cannot have received the request.
    refused,   ///< The server rejected the request and guarantees that it was not processed (RFC 9113, section 8.7).
    maybe_processed,
};

/// Returns the registered reason phrase of `status`, or "Unknown" if there is none (RFC 9110, section 15).
std::string_view reason_phrase(int status);

/// Returns false for responses that never have a body, whatever their fields declare (RFC 9110, section 6.4.1).
constexpr bool response_has_body(std::string_view method, int status) {
    return method != "HEAD" && status >= 200 && status != 204 && status != 304;
}

}  // namespace oncegate::http
