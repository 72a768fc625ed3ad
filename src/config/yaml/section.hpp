#pragma once
// A mapping whose keys are known: what is asked for is known, what is left over in the end is reported with the nearest
// known name.

#include <string>
#include <string_view>
#include <vector>

#include "config/yaml/diagnostics.hpp"
#include "config/yaml/node.hpp"

namespace oncegate::config {

class Section {
 public:
    /// Reports a node that is no mapping; every key is then absent. The error suggests `example`.
    Section(const Node& node, Diagnostics& errors, std::string_view example = {});

    /// The value of `key`; null when it is absent, or present without a value, which is reported.
    const Node* optional(std::string_view key);

    /// The same for a key that may be written and left blank.
    const Node* nullable(std::string_view key);

    /// The same for a key whose blank has a meaning: the blank node itself.
    const Node* find(std::string_view key);

    /// The same for a key that must be there.
    const Node* required(std::string_view key);

    /// Reads `key`, when present, into `target`. `reader` is one of readers.hpp.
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

    /// Reports every key nobody asked for. To be called once, after the last lookup.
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
