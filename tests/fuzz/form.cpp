// Bodies of forms. The first line is the content type, the rest the body. Written again with other escapes, or another
// boundary, a form is the same form.

#include <string>

#include "fuzz.hpp"
#include "http/field_parameters.hpp"
#include "http/form/form.hpp"
#include "http/form/multipart.hpp"
#include "http/form/urlencoded.hpp"

namespace {

using namespace oncegate::http;

std::string escaped(std::string_view encoded) {
    constexpr std::string_view digits = "0123456789abcdef";
    std::string out;
    for (UrlencodedBytes bytes(encoded); !bytes.at_end();) {
        const auto byte = static_cast<unsigned char>(bytes.next());
        out.append({'%', digits[byte >> 4U], digits[byte & 0xFU]});
    }
    return out;
}

void respell_pairs(std::string_view type, std::string_view body) {
    std::string again;
    UrlencodedReader reader(body);
    for (UrlencodedPair pair; reader.next(pair);) {
        again.append(escaped(pair.name)).append("=").append(escaped(pair.value)).append("&");
    }
    if (reader.too_many() || again.size() > urlencoded_bytes_max) return;
    fuzz::expect(form_digest(type, again) == form_digest(type, body), "escapes do not change a form");
}

/// A line that begins like a delimiter would end a part: no content may hold it.
void change_boundary(std::string_view boundary, std::string_view body) {
    const std::string other = "another-boundary";
    std::string again;
    MultipartReader reader(boundary, body);
    MultipartPart part;
    auto step = reader.next(part);
    for (; step == MultipartReader::PartStatus::part; step = reader.next(part)) {
        if (part.content.find(other) != std::string_view::npos) return;
        again.append("--" + other + "\r\nContent-Disposition: form-data");
        for (const auto& [name, value, begin, end] : part.disposition) {
            // Escapes of names are not written here, and a value that holds a quote needs them.
            if (value.find_first_of("\"\\\r\n%") != std::string::npos) return;
            again.append("; " + name + "=\"" + value + "\"");
        }
        again.append("\r\n");
        for (const auto& [name, value] : part.headers) again.append(name).append(":").append(value).append("\r\n");
        again.append("\r\n").append(part.content).append("\r\n");
    }
    if (step != MultipartReader::PartStatus::end) return;
    again.append("--" + other + "--");
    const auto type = [](std::string_view written) {
        return std::string("multipart/form-data; boundary=\"").append(written).append("\"");
    };
    fuzz::expect(form_digest(type(other), again) == form_digest(type(boundary), body),
                 "a boundary does not change a form");
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto type = take_until(input, '\n');
    const auto digest = form_digest(type, input);
    const auto values = form_values(type, input, "id");
    expect(values.size() <= form_values_max && (digest || values.empty()), "only a form has fields");
    const auto parsed = parse_parameters(type);
    if (!digest || !parsed) return;
    if (parsed->value == "application/x-www-form-urlencoded") return respell_pairs(type, input);
    change_boundary(parsed->find("boundary")->value, input);
}
