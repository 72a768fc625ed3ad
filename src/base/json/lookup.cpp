#include "base/json/lookup.hpp"

#include "base/json/number.hpp"
#include "base/json/pointer.hpp"

namespace oncegate::base {

JsonText json_text_at(std::string_view json, std::string_view pointer) {
    const auto document = JsonDocument::read(json);
    if (!document) return {JsonText::Kind::not_json, {}};
    const auto found = json_find(*document, pointer);
    if (!found) return {JsonText::Kind::absent, {}};
    const auto kind = document->kind(*found);
    if (kind == JsonDocument::Kind::null) return {JsonText::Kind::null, {}};
    if (kind == JsonDocument::Kind::number) return {JsonText::Kind::number, canonical_number(document->text(*found))};
    if (kind != JsonDocument::Kind::string) return {JsonText::Kind::other, {}};
    return {JsonText::Kind::string, std::string(document->text(*found))};
}

}  // namespace oncegate::base
