#pragma once
// A strict parser for Structured Field Items (RFC 9651, section 4.2). An Item is a value with optional parameters.

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "base/result.hpp"

namespace oncegate::http::sf {

struct Token {
    std::string text;
    friend bool operator==(const Token&, const Token&) = default;
};
struct Bytes {
    std::string data;  ///< The bytes after base64 decoding.
    friend bool operator==(const Bytes&, const Bytes&) = default;
};
/// A decimal number, stored exactly as a count of thousandths (1.5 is 1500). The count has at most 15 digits.
struct Decimal {
    std::int64_t thousandths = 0;
    friend bool operator==(const Decimal&, const Decimal&) = default;
};
struct Date {
    std::int64_t seconds = 0;
    friend bool operator==(const Date&, const Date&) = default;
};
struct DisplayString {
    std::string utf8;
    friend bool operator==(const DisplayString&, const DisplayString&) = default;
};

using BareItem = std::variant<std::int64_t, Decimal, std::string, Token, Bytes, bool, Date, DisplayString>;
/// The parameters of a Structured Field Item, in input order. If a name is repeated, the later value overwrites the
/// earlier one in its original position.
using Parameters = std::vector<std::pair<std::string, BareItem>>;

struct Item {
    BareItem value;
    Parameters parameters;
};

struct Failure {
    std::size_t position = 0;  ///< Byte offset in the input where parsing stopped.
    std::string reason;        ///< Error message, which never includes the input.
};

/// Parses a complete field value as an Item. Surrounding spaces are ignored; any other extra input is an error.
Result<Item, Failure> parse_item(std::string_view input);

}  // namespace oncegate::http::sf
