#pragma once
// The tables in config/load and config/policy declare each setting with one row:
//
//     {"body_idle", member<&Timeouts::body_idle>(), duration(1ms, 24h), "The maximum time between two reads."},
//
// The row reads the member, and supplies the type, default and summary for `oncegate schema`. It also prints the
// member for `oncegate explain`. After a change to a row, run tests/deploy/reference.py to update the reference.

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "base/enum_names.hpp"
#include "config/format.hpp"
#include "config/schema/definition.hpp"
#include "config/yaml/readers.hpp"
#include "core/policy/policy.hpp"

namespace oncegate::config {

constexpr Default described(std::string_view behavior) { return {Default::Kind::described, behavior}; }
inline constexpr Default none = described("none");
inline constexpr Default required{Default::Kind::required};

/// The functions that connect a setting to a member of `Object`.
template <class Object>
struct Access {
    void (*read)(const Node&, Diagnostics&, Object&) = nullptr;
    /// Formats the value as YAML. If the result is empty, `oncegate explain` omits the setting.
    std::string (*show)(const ValueType&, const Object&) = nullptr;
};

/// A type that also determines how a member is accessed. choice() and section() return one.
template <class Object>
struct BoundType : ValueType {
    Access<Object> access;
};

/// A row of the table that loads a mapping into an `Object`. Unless the row has a Default, the member's initializer is
/// the default.
template <class Object>
struct Setting : Definition, Access<Object> {
    using Target = Object;
    using Text = std::string_view;

    constexpr Setting(Text id, Access<Object> access, const ValueType& values, const Default& absent, Text sentence)
        : Definition{id, values, absent, sentence}, Access<Object>(access) {}
    constexpr Setting(Text id, Access<Object> access, const ValueType& values, Text sentence)
        : Setting(id, access, values, {Default::Kind::value, {}, show_initializer}, sentence) {}
    constexpr Setting(Text id, const BoundType<Object>& values, const Default& absent, Text sentence)
        : Setting(id, values.access, values, absent, sentence) {}
    constexpr Setting(Text id, const BoundType<Object>& values, Text sentence)
        : Setting(id, values.access, values, sentence) {}
    /// Declares a setting that depends on data outside `Object`. The function that uses the table reads it.
    constexpr Setting(Text id, const ValueType& values, const Default& absent, Text sentence)
        : Definition{id, values, absent, sentence} {}

    static std::string show_initializer(const Definition& row) {
        return static_cast<const Setting&>(row).show(row.type, Object());
    }
};

/// The keys of one mapping, in the order in which they are read and in which error messages list them.
template <class Object>
using Table = std::span<const Setting<Object>>;

template <const auto& table>
using TargetOf = typename std::decay_t<decltype(table[0])>::Target;

/// A YAML mapping whose keys have been checked against its type. It must not outlive the node or the diagnostics.
class Section {
 public:
    /// Reports unknown keys, missing required keys and invalid blank values. If `node` is not a mapping, reports that
    /// and treats all keys as absent. `node` must have a type.
    Section(const Node& node, Diagnostics& errors);

    /// Reads the settings of `table` that are present into `object`.
    template <class Object>
    Section& read(std::type_identity_t<Table<Object>> table, Object& object) {
        for (const auto& row : table) {
            const Node* value = find(row.key);
            if (value == nullptr || row.read == nullptr) continue;
            const auto errors_before = errors_.count();
            row.read(*value, errors_, object);
            if (errors_.count() != errors_before) invalid_keys_.push_back(row.key);
        }
        return *this;
    }

    const Node& node() const { return node_; }
    /// Returns the value of `key`, which must be defined, or null if it is absent or blank.
    const Node* find(std::string_view key) const;
    /// Like find(), but also returns null if the value is invalid.
    const Node* find_valid(std::string_view key) const { return has_errors(key) ? nullptr : find(key); }
    /// Returns true if `key` is missing but required, or if its value is invalid.
    bool has_errors(std::string_view key) const;
    /// Returns true if any error has been reported since the section was created.
    bool has_errors() const { return errors_.count() != errors_before_; }

 private:
    const Node& node_;
    Diagnostics& errors_;
    std::size_t errors_before_;
    std::vector<std::string_view> invalid_keys_;
};

/// Reports `entry` of `mapping` as unknown, with a suggestion from `known`.
void report_unknown_key(const Node& mapping, const Node::Entry& entry, const std::vector<std::string>& known,
                        Diagnostics& errors);

/// Reads a mapping into `object`, and then calls `check(section, errors, object)` for the rules that involve several
/// settings.
template <const auto& table, auto check = nullptr>
void read_mapping(const Node& node, Diagnostics& errors, TargetOf<table>& object) {
    Section section(node, errors);
    section.read(table, object);
    if constexpr (!std::is_null_pointer_v<decltype(check)>) check(section, errors, object);
}

// The types of settings.

inline constexpr std::uint64_t kib = 1ULL << 10;
inline constexpr std::uint64_t mib = 1ULL << 20;
inline constexpr std::uint64_t gib = 1ULL << 30;
inline constexpr std::uint64_t tib = 1ULL << 40;

constexpr ValueType text_value(std::string_view label = "string", TextReader read = text) {
    return {.scalar = ValueType::Scalar::text, .label = label, .read_text = read};
}

constexpr ValueType one_of(std::string_view keywords, TextReader read = text) {
    return {.scalar = ValueType::Scalar::keyword, .label = "{}", .keywords = keywords, .read_text = read};
}

constexpr ValueType one_of(std::vector<std::string> (*keywords)(), TextReader read = text) {
    return {.scalar = ValueType::Scalar::keyword, .label = "{}", .get_keywords = keywords, .read_text = read};
}

constexpr ValueType integer(std::uint64_t min, std::uint64_t max) {
    return {.scalar = ValueType::Scalar::integer, .label = "integer ({})", .min = min, .max = max};
}

constexpr ValueType byte_size(std::uint64_t min, std::uint64_t max, std::string_view label = "size ({})") {
    return {.scalar = ValueType::Scalar::size, .label = label, .min = min, .max = max};
}

constexpr ValueType duration(milliseconds min, milliseconds max, std::string_view label = "duration ({})") {
    return {.scalar = ValueType::Scalar::duration,
            .label = label,
            .min = static_cast<std::uint64_t>(min.count()),
            .max = static_cast<std::uint64_t>(max.count())};
}

/// Adds a mapping with the keys in `table` as an alternative to `type`.
template <const auto& table>
constexpr ValueType or_mapping(ValueType type, std::string_view label = {}) {
    type.field_at = [](std::size_t i) -> const Definition* { return i < std::size(table) ? &table[i] : nullptr; };
    type.label = label;
    return type;
}

template <const auto& table>
constexpr ValueType mapping_of(std::string_view example = {}) {
    return or_mapping<table>({.example = example}, "mapping");
}

constexpr ValueType with_keywords(ValueType type, std::string_view keywords, std::string_view label = {}) {
    type.keywords = keywords;
    type.label = label;
    return type;
}

constexpr ValueType collection(ValueType::Shape shape, ValueType item, std::string_view label) {
    item.shape = shape;
    item.label = label;
    return item;
}

constexpr ValueType list_of(const ValueType& item, std::string_view label = "list") {
    return collection(ValueType::Shape::list, item, label);
}

constexpr ValueType single_or_list(const ValueType& item, std::string_view label) {
    return collection(ValueType::Shape::single_or_list, item, label);
}

constexpr ValueType by_name(const ValueType& item, std::string_view label = "mapping of names to settings") {
    return collection(ValueType::Shape::by_name, item, label);
}

template <class Type>
constexpr Type nullable(Type type) {
    type.is_nullable = true;
    return type;
}

inline constexpr ValueType boolean{.scalar = ValueType::Scalar::boolean, .label = "boolean"};
inline constexpr ValueType file_path = text_value("file path", readable_file);
inline constexpr ValueType secret_path = text_value("file path", read_secret);  ///< The member holds the contents.
inline constexpr ValueType header_name = text_value("header name", field_name);
inline constexpr ValueType header_names = list_of(header_name, "list of header names");

// The readers and printers that a row uses unless it names its own. An invalid value leaves `target` unchanged.

void read_value(const Node& node, Diagnostics& errors, bool& target);
void read_value(const Node& node, Diagnostics& errors, milliseconds& target);
void read_value(const Node& node, Diagnostics& errors, std::string& target);
void read_value(const Node& node, Diagnostics& errors, std::vector<std::string>& target);

template <std::integral Number>
void read_value(const Node& node, Diagnostics& errors, Number& target) {
    const auto value =
        node.type->scalar == ValueType::Scalar::size ? read_size(node, errors) : read_integer(node, errors);
    if (value) target = static_cast<Number>(*value);
}

inline std::string value_text(const ValueType&, milliseconds value) { return duration_text(value); }

template <class Value>
auto value_text(const ValueType& type, const Value& value) -> decltype(yaml_text(value)) {
    if constexpr (std::is_unsigned_v<Value>) {
        if (type.scalar == ValueType::Scalar::size) return size_text(value);
    }
    return yaml_text(value);
}

// The access to members.

template <class Object, class Value>
Object owner_of(Value Object::*);

/// The class to which the member `pointer` belongs.
template <auto pointer>
using Owner = decltype(owner_of(pointer));

/// Returns `value`, or creates and returns the contents of an optional.
template <class Value>
Value& present(Value& value) {
    return value;
}
template <class Value>
Value& present(std::optional<Value>& value) {
    return value.emplace();
}

template <auto pointer, auto read>
void read_member(const Node& node, Diagnostics& errors, Owner<pointer>& object) {
    if constexpr (std::is_null_pointer_v<decltype(read)>) {
        read_value(node, errors, present(object.*pointer));
    } else if constexpr (std::is_invocable_v<decltype(read), const Node&, Diagnostics&>) {
        if (auto value = read(node, errors)) present(object.*pointer) = std::move(*value);
    } else if constexpr (std::is_invocable_v<decltype(read), const Node&, Diagnostics&, Owner<pointer>&>) {
        read(node, errors, object);
    } else {
        read(node, errors, present(object.*pointer));
    }
}

template <auto pointer, auto show>
std::string show_member([[maybe_unused]] const ValueType& type, const Owner<pointer>& object) {
    if constexpr (std::is_null_pointer_v<decltype(show)>) {
        return value_text(type, object.*pointer);
    } else if constexpr (std::is_invocable_v<decltype(show), const Owner<pointer>&>) {
        return show(object);
    } else {
        return show(object.*pointer);
    }
}

/// Returns the access to a member.
///
/// `read` replaces read_value(). It takes (node, errors) and returns an optional value, or takes (node, errors, target)
/// and modifies the target. `show` replaces value_text() and takes the target. The target is the member, or the whole
/// object if the setting involves other members.
template <auto pointer, auto read = nullptr, auto show = nullptr>
constexpr Access<Owner<pointer>> member() {
    constexpr bool has_text = requires(ValueType type, Owner<pointer> object) { value_text(type, object.*pointer); };
    if constexpr (has_text || !std::is_null_pointer_v<decltype(show)>)
        return {read_member<pointer, read>, show_member<pointer, show>};
    return {read_member<pointer, read>};
}

/// Formats each setting of `table` that is not empty as `KEY: VALUE`, separated by commas.
template <class Object>
std::string entries_text(std::type_identity_t<Table<Object>> table, const Object& object) {
    std::string text;
    for (const auto& row : table) {
        const auto value = row.show != nullptr ? row.show(row.type, object) : "";
        if (!value.empty() && value != yaml_text(""))
            text += fmt::format("{}{}: {}", text.empty() ? "" : ", ", row.key, value);
    }
    return text;
}

/// Formats an optional block, or returns an empty string if it is absent.
template <const auto& table>
std::string show_block(const std::optional<TargetOf<table>>& block) {
    return block ? "{" + entries_text(table, *block) + "}" : "";
}

/// Returns the type of a mapping that is loaded into a member. See read_mapping().
template <auto pointer, const auto& table, auto check = nullptr>
constexpr BoundType<Owner<pointer>> section(std::string_view example = {}) {
    return {mapping_of<table>(example), member<pointer, read_mapping<table, check>, show_block<table>>()};
}

/// Returns the type of a mapping whose settings are members of the enclosing object.
template <const auto& table, auto check = nullptr>
constexpr BoundType<TargetOf<table>> subsection(std::string_view example) {
    return {mapping_of<table>(example), {read_mapping<table, check>}};
}

/// Returns the type of a member whose `values` are written as `keywords`, in the same order.
template <auto pointer, auto... values>
constexpr BoundType<Owner<pointer>> choice(std::string_view keywords) {
    const auto read = [](const Node& node, Diagnostics& errors, Owner<pointer>& object) {
        if (const auto index = read_keyword(node, errors)) object.*pointer = std::array{values...}.at(*index);
    };
    const auto show = [](const ValueType& type, const Owner<pointer>& object) {
        const std::array all{values...};
        return type.keyword_list().at(std::find(all.begin(), all.end(), object.*pointer) - all.begin());
    };
    return {one_of(keywords), {read, show}};
}

/// Returns the type of an enumeration member whose keywords are the names of its enumerators.
template <auto pointer>
constexpr BoundType<Owner<pointer>> choice() {
    using Enum = std::decay_t<decltype(std::declval<Owner<pointer>>().*pointer)>;
    const auto keywords = [] {
        const auto& names = base::enum_names<Enum>;
        return std::vector<std::string>(names.begin(), names.end());
    };
    const auto read = [](const Node& node, Diagnostics& errors, Owner<pointer>& object) {
        if (const auto index = read_keyword(node, errors)) object.*pointer = static_cast<Enum>(*index);
    };
    const auto show = [](const ValueType& type, const Owner<pointer>& object) {
        return type.keyword_list().at(static_cast<std::size_t>(object.*pointer));
    };
    return {one_of(keywords), {read, show}};
}

}  // namespace oncegate::config
