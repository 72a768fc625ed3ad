#pragma once
// Reads a YAML mapping that has a fixed set of valid keys. The caller looks up every key that it supports and then
// calls finish(), which reports any other key in the mapping as unknown and suggests the closest valid name.

#include <string>
#include <string_view>
#include <vector>

#include "config/yaml/diagnostics.hpp"
#include "config/yaml/node.hpp"

namespace oncegate::config {

class Section {
 public:
    /// If `node` is not a mapping, reports an error that includes `example` and treats all keys as absent.
    Section(const Node& node, Diagnostics& errors, std::string_view example = {});

    /// Returns the value of `key`, or null if it is absent or blank. A blank value is reported as an error.
    const Node* optional(std::string_view key);

    /// Like optional(), but a blank value is not an error.
    const Node* nullable(std::string_view key);

    /// Returns the value of `key` even if it is blank, or null if the key is absent.
    const Node* find(std::string_view key);

    /// Like optional(), but also reports an absent key as an error.
    const Node* required(std::string_view key);

    /// Reads `key` into `target` if it is present. See readers.hpp for the available readers.
    template <class T, class Reader>
    void read(std::string_view key, T& target, const Reader& reader) {
        if (const Node* node = optional(key)) assign(*node, target, reader);
    }
    template <class T, class Reader>
    void read_nullable(std::string_view key, T& target, const Reader& reader) {
        if (const Node* node = nullable(key)) assign(*node, target, reader);
    }

    template <class T, class Reader>
    void read_required(std::string_view key, T& target, const Reader& reader) {
        if (const Node* node = required(key)) assign(*node, target, reader);
    }

    /// Reports every key that was not looked up as unknown. Call this once, after the last lookup.
    void finish();

 private:
    template <class T, class Reader>
    void assign(const Node& node, T& target, const Reader& reader) {
        if (auto value = reader(node, errors_)) target = static_cast<T>(std::move(*value));
    }

    const Node& node_;
    Diagnostics& errors_;
    std::vector<std::string> known_;
};

}  // namespace oncegate::config
