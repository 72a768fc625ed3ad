#include "http/routing/connection_options.hpp"

#include <algorithm>

#include "http/field_list.hpp"
#include "http/known_fields.hpp"

namespace oncegate::http {

namespace {

bool less_ignoring_case(std::string_view a, std::string_view b) {
    return std::lexicographical_compare(a.begin(), a.end(), b.begin(), b.end(),
                                        [](char x, char y) { return base::lower(x) < base::lower(y); });
}

}  // namespace

ConnectionOptions::ConnectionOptions(const Fields& fields) {
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Connection")) continue;
        for_each_element(field.value, [this](std::string_view option) {
            const auto known = known_field(option);
            if (known.id == FieldId::upgrade) upgrade_ = true;
            // Ignore a name in the Connection header if its handling is fixed: the proxy always removes `hop_by_hop`
            // headers and always forwards `end_to_end` headers.
            const bool ignored = known.is(FieldTrait::hop_by_hop | FieldTrait::end_to_end);
            if (!option.empty() && !ignored) nominated_.push_back(option);
        });
    }
    std::sort(nominated_.begin(), nominated_.end(), less_ignoring_case);
}

bool ConnectionOptions::is_listed(std::string_view name) const {
    const auto it = std::lower_bound(nominated_.begin(), nominated_.end(), name, less_ignoring_case);
    return it != nominated_.end() && base::iequals(*it, name);
}

}  // namespace oncegate::http
