// Fuzzes the Structured Field parser. Each parsed Item is serialized (RFC 9651, section 4.1) and must round-trip.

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

struct Serializer {
    std::string operator()(std::int64_t number) const { return std::to_string(number); }
    std::string operator()(const sf::Decimal& decimal) const {
        const auto magnitude = decimal.thousandths < 0 ? -decimal.thousandths : decimal.thousandths;
        const auto fraction = std::to_string(1000 + magnitude % 1000).substr(1);
        return (decimal.thousandths < 0 ? "-" : "") + std::to_string(magnitude / 1000) + "." + fraction;
    }
    std::string operator()(const std::string& text) const {
        std::string out = "\"";
        for (const char c : text) out.append(c == '"' || c == '\\' ? "\\" : "").push_back(c);
        return out + "\"";
    }
    std::string operator()(const sf::Token& token) const { return token.text; }
    std::string operator()(const sf::Bytes& bytes) const { return ":" + base64(bytes.data) + ":"; }
    std::string operator()(bool value) const { return value ? "?1" : "?0"; }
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

std::string serialize(const sf::Item& item) {
    std::string out = std::visit(Serializer(), item.value);
    for (const auto& [name, value] : item.parameters) out.append(";" + name + "=" + std::visit(Serializer(), value));
    return out;
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto item = sf::parse_item(input);
    if (!item) {
        expect(item.error().position <= input.size(), "the error position is within the input");
        return;
    }
    const auto reparsed = sf::parse_item(serialize(*item));
    expect(reparsed.has_value(), "the serialized item can be parsed");
    expect(reparsed->value == item->value, "the value round-trips");
    expect(reparsed->parameters == item->parameters, "the parameters round-trip");
}
