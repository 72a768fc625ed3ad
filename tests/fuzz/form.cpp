// Fuzzes the form parsers. The first input line is the content type and the rest is the body. Re-encoding a form with
// different escapes or another boundary must not change its digest.

#include <string>

#include "fuzz.hpp"
#include "http/field_values.hpp"
#include "http/form/form.hpp"
#include "http/form/multipart.hpp"

namespace {

using namespace oncegate::http;

std::string escape_all(std::string_view encoded) {
    constexpr std::string_view digits = "0123456789abcdef";
    std::string out;
    for (UrlencodedBytes bytes(encoded); !bytes.at_end();) {
        const auto byte = static_cast<unsigned char>(bytes.next());
        out.append({'%', digits[byte >> 4U], digits[byte & 0xFU]});
    }
    return out;
}

void check_reencoding(std::string_view type, std::string_view body) {
    std::string rewritten;
    UrlencodedReader reader(body);
    for (UrlencodedPair pair; reader.next(pair);) {
        rewritten.append(escape_all(pair.name)).append("=").append(escape_all(pair.value)).append("&");
    }
    if (reader.too_many() || rewritten.size() > max_urlencoded_bytes) return;
    fuzz::expect(form_digest(type, rewritten) == form_digest(type, body), "escaping does not affect the digest");
}

/// Re-encodes the body with a new boundary and compares the digests. Skips bodies whose parts contain that boundary.
void check_boundary_change(std::string_view boundary, std::string_view body) {
    const std::string new_boundary = "another-boundary";
    std::string rewritten;
    MultipartReader reader(boundary, body);
    MultipartPart part;
    auto status = reader.next(part);
    for (; status == MultipartReader::PartStatus::part; status = reader.next(part)) {
        if (part.content.find(new_boundary) != std::string_view::npos) return;
        rewritten.append("--" + new_boundary + "\r\nContent-Disposition: form-data");
        for (const auto& [name, value, begin, end] : part.disposition) {
            // Skip values that need escaping, which this encoder does not implement.
            if (value.find_first_of("\"\\\r\n%") != std::string::npos) return;
            rewritten.append("; " + name + "=\"" + value + "\"");
        }
        rewritten.append("\r\n");
        for (const auto& [name, value] : part.headers) rewritten.append(name).append(":").append(value).append("\r\n");
        rewritten.append("\r\n").append(part.content).append("\r\n");
    }
    if (status != MultipartReader::PartStatus::end) return;
    rewritten.append("--" + new_boundary + "--");
    const auto type = [](std::string_view value) {
        return std::string("multipart/form-data; boundary=\"").append(value).append("\"");
    };
    fuzz::expect(form_digest(type(new_boundary), rewritten) == form_digest(type(boundary), body),
                 "the boundary does not affect the digest");
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto type = take_until(input, '\n');
    const auto digest = form_digest(type, input);
    const auto values = form_values(type, input, "id");
    expect(values ? values->size() <= max_form_values : !digest, "the fields of a valid form can be read");
    const auto parsed = parse_parameters(type);
    if (!digest || !parsed) return;
    if (parsed->value == "application/x-www-form-urlencoded") return check_reencoding(type, input);
    check_boundary_change(parsed->find("boundary")->value, input);
}
