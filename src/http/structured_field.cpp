// Implements the parsing algorithms of RFC 9651, sections 4.2.3 to 4.2.10. Each function consumes one grammar
// production. On failure, it records the position and a constant error message.

#include "http/structured_field.hpp"

#include <map>
#include <optional>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::http::sf {
namespace {

constexpr bool is_lcalpha(char c) { return c >= 'a' && c <= 'z'; }

class Parser {
 public:
    explicit Parser(std::string_view input) : input_(input) {}

    Result<Item, Failure> run() {
        skip_spaces();
        Item item;
        auto value = bare_item();
        if (!value) return failure_;
        item.value = std::move(*value);
        if (!parameters(item.parameters)) return failure_;
        skip_spaces();
        if (!at_end()) {
            fail("unexpected characters after the value");
            return failure_;
        }
        return item;
    }

 private:
    bool at_end() const { return offset_ == input_.size(); }
    char peek() const { return at_end() ? '\0' : input_[offset_]; }
    bool consume(char expected) {
        if (at_end() || input_[offset_] != expected) return false;
        ++offset_;
        return true;
    }
    void skip_spaces() {
        while (consume(' ')) {
        }
    }
    std::nullopt_t fail(const char* reason) { return fail_at(offset_, reason); }
    std::nullopt_t fail_at(std::size_t position, const char* reason) {
        failure_ = Failure{position, reason};
        return std::nullopt;
    }

    std::optional<BareItem> bare_item();       // §4.2.3.1
    bool parameters(Parameters& out);          // §4.2.3.2
    std::optional<std::string_view> key();     // §4.2.3.3
    std::optional<BareItem> number();          // §4.2.4
    std::optional<BareItem> string();          // §4.2.5
    std::optional<BareItem> token();           // §4.2.6
    std::optional<BareItem> bytes();           // §4.2.7
    std::optional<BareItem> boolean();         // §4.2.8
    std::optional<BareItem> date();            // §4.2.9
    std::optional<BareItem> display_string();  // §4.2.10

    std::string_view input_;
    std::size_t offset_ = 0;
    Failure failure_;
};

std::optional<BareItem> Parser::bare_item() {
    if (at_end()) return fail("expected a value");
    const char first = peek();
    if (first == '-' || base::is_digit(first)) return number();
    if (first == '"') return string();
    if (base::is_alpha(first) || first == '*') return token();
    if (first == ':') return bytes();
    if (first == '?') return boolean();
    if (first == '@') return date();
    if (first == '%') return display_string();
    return fail("invalid character at the start of a value");
}

bool Parser::parameters(Parameters& out) {
    // This map from names to positions in `out` avoids a quadratic search for duplicates.
    std::map<std::string_view, std::size_t> indexes;
    while (consume(';')) {
        skip_spaces();
        const auto name = key();
        if (!name) return false;
        BareItem value = true;
        if (consume('=')) {
            auto item = bare_item();
            if (!item) return false;
            value = std::move(*item);
        }
        const auto [entry, is_new] = indexes.try_emplace(*name, out.size());
        if (is_new) {
            out.emplace_back(std::string(*name), std::move(value));
        } else {
            out[entry->second].second = std::move(value);
        }
    }
    return true;
}

std::optional<std::string_view> Parser::key() {
    if (!is_lcalpha(peek()) && peek() != '*')
        return fail("a parameter name must start with a lower-case letter or '*'");
    const auto start = offset_;
    while (!at_end()) {
        const char c = peek();
        if (!is_lcalpha(c) && !base::is_digit(c) && c != '_' && c != '-' && c != '.' && c != '*') break;
        ++offset_;
    }
    return input_.substr(start, offset_ - start);
}

std::optional<BareItem> Parser::number() {
    const bool negative = consume('-');
    if (!base::is_digit(peek())) return fail("expected a digit");
    std::int64_t value = 0;  // This cannot overflow, because the loop below accepts at most 15 digits.
    std::size_t digits = 0;
    for (; base::is_digit(peek()); ++offset_, ++digits) {
        if (digits == 15) return fail("an integer must have at most 15 digits");
        value = value * 10 + (peek() - '0');
    }
    if (peek() != '.' || at_end()) return BareItem(negative ? -value : value);
    if (digits > 12) return fail("a decimal must have at most 12 digits before the point");
    ++offset_;
    std::size_t fraction = 0;
    for (; base::is_digit(peek()); ++offset_, ++fraction) {
        if (fraction == 3) return fail("a decimal must have at most 3 digits after the point");
        value = value * 10 + (peek() - '0');
    }
    if (fraction == 0) return fail("expected a digit after the decimal point");
    for (; fraction < 3; ++fraction) value *= 10;
    return BareItem(Decimal{negative ? -value : value});
}

std::optional<BareItem> Parser::string() {
    ++offset_;
    std::string out;
    if (const auto quote = input_.find('"', offset_); quote != std::string_view::npos) out.reserve(quote - offset_);
    while (!at_end()) {
        const char c = peek();
        if (c == '\\') {
            ++offset_;
            if (at_end()) return fail("incomplete escape sequence");
            if (peek() != '"' && peek() != '\\') return fail("only a double quote and a backslash can be escaped");
            out += peek();
        } else if (c == '"') {
            ++offset_;
            return BareItem(std::move(out));
        } else if (c < 0x20 || c > 0x7E) {  // This rejects 0x80-0xFF whether or not char is signed.
            return fail("a string must contain only printable ASCII characters");
        } else {
            out += c;
        }
        ++offset_;
    }
    return fail("the string has no closing double quote");
}

std::optional<BareItem> Parser::token() {
    const auto start = offset_;
    ++offset_;
    while (!at_end() && (base::is_tchar(peek()) || peek() == ':' || peek() == '/')) ++offset_;
    return BareItem(Token{std::string(input_.substr(start, offset_ - start))});
}

std::optional<BareItem> Parser::bytes() {
    ++offset_;
    const auto end = input_.find(':', offset_);
    if (end == std::string_view::npos) {
        return fail_at(input_.size(), "the byte sequence has no closing colon");
    }
    auto data = base::decode_base64(input_.substr(offset_, end - offset_));
    if (!data) return fail_at(offset_ + data.error(), "the byte sequence is not base64");
    offset_ = end + 1;
    return BareItem(Bytes{std::move(*data)});
}

std::optional<BareItem> Parser::boolean() {
    ++offset_;
    if (consume('1')) return BareItem(true);
    if (consume('0')) return BareItem(false);
    return fail("a boolean must be ?0 or ?1");
}

std::optional<BareItem> Parser::date() {
    const auto start = offset_++;
    auto seconds = number();
    if (!seconds) return std::nullopt;
    const auto* integer = std::get_if<std::int64_t>(&*seconds);
    if (integer == nullptr) return fail_at(start, "a date must be a whole number of seconds");
    return BareItem(Date{*integer});
}

std::optional<BareItem> Parser::display_string() {
    ++offset_;
    if (!consume('"')) return fail("a display string must start with %\"");
    std::string out;
    while (!at_end()) {
        const char c = peek();
        if (c < 0x20 || c > 0x7E) return fail("a display string must contain only printable ASCII characters");
        if (c == '"') {
            if (!base::is_utf8(out)) return fail("the display string is not UTF-8");
            ++offset_;
            return BareItem(DisplayString{std::move(out)});
        }
        if (c != '%') {
            out += c;
            ++offset_;
            continue;
        }
        const auto digits = input_.substr(offset_ + 1, 2);
        const int byte = base::hex_byte(digits);
        if (byte < 0 || digits != base::to_lower(digits))
            return fail("'%' must be followed by two lower-case hexadecimal digits");
        out += static_cast<char>(byte);
        offset_ += 3;
    }
    return fail("the display string has no closing double quote");
}

}  // namespace

Result<Item, Failure> parse_item(std::string_view input) { return Parser(input).run(); }

}  // namespace oncegate::http::sf
