#include "base/json/pointer.hpp"

#include <algorithm>
#include <string>

#include "base/text/ascii.hpp"

namespace oncegate::base {

namespace {

using Index = JsonDocument::Index;

/// Decodes "~0" and "~1" in a single pass, so "~01" becomes "~1" and not "/" (RFC 6901, section 4).
std::optional<std::string> unescape_token(std::string_view token) {
    std::string out;
    for (std::size_t i = 0; i < token.size(); ++i) {
        if (token[i] != '~') {
            out.push_back(token[i]);
            continue;
        }
        const auto code = token.substr(++i, 1);
        if (code != "0" && code != "1") return std::nullopt;
        out.push_back(code == "0" ? '~' : '/');
    }
    return out;
}

std::optional<Index> find_member(const JsonDocument& document, Index object, std::string_view name) {
    const auto names = document.names(object);
    const auto found = std::lower_bound(names.begin(), names.end(), name, [&](Index candidate, std::string_view key) {
        return document.text(candidate) < key;
    });
    if (found == names.end() || document.text(*found) != name) return std::nullopt;
    return *found + 1;
}

/// Returns the array element at index `token`. "-" and indexes with leading zeros never match (RFC 6901, section 4).
std::optional<Index> find_element(const JsonDocument& document, Index array, std::string_view token) {
    if (token.size() > 1 && token.front() == '0') return std::nullopt;
    auto index = parse_integer<Index>(token);
    if (!index) return std::nullopt;
    const Index end = document.end(array);
    for (Index node = array + 1; node < end; node = document.end(node)) {
        if ((*index)-- == 0) return node;
    }
    return std::nullopt;
}

}  // namespace

std::optional<Index> json_find(const JsonDocument& document, std::string_view pointer) {
    std::optional<Index> node = JsonDocument::root;
    while (node && !pointer.empty()) {
        if (!consume(pointer, '/')) return std::nullopt;
        const auto token = unescape_token(take_while(pointer, [](char c) { return c != '/'; }));
        if (!token) return std::nullopt;
        // A scalar has no child nodes, so find_element() returns nullopt for it.
        const bool is_object = document.kind(*node) == JsonDocument::Kind::object;
        node = is_object ? find_member(document, *node, *token) : find_element(document, *node, *token);
    }
    return node;
}

}  // namespace oncegate::base
