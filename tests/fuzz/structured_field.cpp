// An Item that was read is written again by the serialisation of RFC 9651 §4.1, and must read as the same.

#include "http/structured_field.hpp"

#include <openssl/evp.h>

#include "fuzz.hpp"

namespace {

namespace sf = oncegate::http::sf;

std::string base64(std::string_view bytes) {
    std::string out(4 * ((bytes.size() + 2) / 3) + 1, '\0');
    const auto* data = reinterpret_cast<const unsigned char*>(bytes.data());
    const int length =
        EVP_EncodeBlock(reinterpret_cast<unsigned char*>(out.data()), data, static_cast<int>(bytes.size()));
    out.resize(static_cast<std::size_t>(length));
    return out;
}

struct Written {
    std::string operator()(std::int64_t number) const { return std::to_string(number); }
    std::string operator()(const sf::Decimal& decimal) const {
        const auto size = decimal.thousandths < 0 ? -decimal.thousandths : decimal.thousandths;
        const auto fraction = std::to_string(1000 + size % 1000).substr(1);
        return (decimal.thousandths < 0 ? "-" : "") + std::to_string(size / 1000) + "." + fraction;
    }
    std::string operator()(const std::string& text) const {
        std::string out = "\"";
        for (const char c : text) out.append(c == '"' || c == '\\' ? "\\" : "").push_back(c);
        return out + "\"";
    }
    std::string operator()(const sf::Token& token) const { return token.text; }
    std::string operator()(const sf::Bytes& bytes) const { return ":" + base64(bytes.data) + ":"; }
    std::string operator()(bool truth) const { return truth ? "?1" : "?0"; }
    std::string operator()(const sf::Date& date) const { return "@" + std::to_string(date.seconds); }
    std::string operator()(const sf::DisplayString& text) const {
        constexpr std::string_view digits = "0123456789abcdef";
        std::string out = "%\"";
        for (const char c : text.utf8) {
            const auto byte = static_cast<unsigned char>(c);
            if (byte >= 0x20 && byte < 0x7F && c != '%' && c != '"') {
                out.push_back(c);
            } else {
                out.append({'%', digits[byte >> 4U], digits[byte & 0xFU]});
            }
        }
        return out + "\"";
    }
};

std::string written(const sf::Item& item) {
    std::string out = std::visit(Written(), item.value);
    for (const auto& [name, value] : item.parameters) out.append(";" + name + "=" + std::visit(Written(), value));
    return out;
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto item = sf::parse_item(input);
    if (!item) {
        expect(item.error().position <= input.size(), "a failure lies within the input");
        return;
    }
    const auto again = sf::parse_item(written(*item));
    expect(again.has_value(), "what was read can be written");
    expect(again->value == item->value, "a value is read as it was written");
    expect(again->parameters == item->parameters, "parameters are read as they were written");
}
