#include "config/yaml/parser.hpp"

#include <fmt/format.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/exceptions.h>
#include <yaml-cpp/parser.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <sstream>

#include "base/text/ascii.hpp"
#include "config/schema/definition.hpp"
#include "config/yaml/pasted_text.hpp"

namespace oncegate::config {

namespace {

/// The maximum number of nodes after YAML aliases are expanded. Nested aliases can make a small file grow exponentially
/// (the "billion laughs" attack).
constexpr std::size_t max_nodes = 100'000;

SourceLocation to_location(const YAML::Mark& mark) {
    if (mark.is_null()) return {};
    return {static_cast<std::size_t>(mark.line) + 1, static_cast<std::size_t>(mark.column) + 1};
}

Node make_blank(SourceLocation location) {
    Node node;
    node.location = location;
    return node;
}

/// A long scalar or key counts as several nodes, because each alias copies it. A tree that aliases have nested
/// deeply enough to overflow the stack counts as more than any limit.
std::size_t count_nodes(const Node& node, std::size_t depth = 0) {
    constexpr std::size_t max_depth = 256;
    if (depth > max_depth) return std::size_t{1} << 32;
    std::size_t nodes = 1 + node.text.size() / sizeof(Node);
    for (const auto& item : node.items) nodes += count_nodes(item, depth + 1);
    for (const auto& entry : node.entries)
        nodes += entry.key.size() / sizeof(Node) + count_nodes(entry.value, depth + 1);
    return nodes;
}

enum class Tags : std::uint8_t { rejected, ignored };

/// Ends the parsing, because every later alias would cause further errors.
struct TooManyNodes : std::exception {
    explicit TooManyNodes(SourceLocation where) : location(where) {}
    SourceLocation location;
};

class TreeBuilder final : public YAML::EventHandler {
 public:
    TreeBuilder(std::size_t node_limit, Tags tags, Diagnostics& errors)
        : node_limit_(node_limit), tags_(tags), errors_(errors) {}

    Node take_root() { return std::move(root_); }
    SourceLocation last_scalar() const { return last_scalar_; }

    void OnDocumentStart(const YAML::Mark&) override {}
    void OnDocumentEnd() override {}

    void OnNull(const YAML::Mark& mark, YAML::anchor_t anchor) override {
        const Node node = make_blank(to_location(mark));
        save_anchor(anchor, node);
        attach(node);
    }

    void OnAlias(const YAML::Mark& mark, YAML::anchor_t anchor) override {
        const auto target = anchors_.find(anchor);
        if (target == anchors_.end()) {
            errors_.add(to_location(mark), "recursive YAML aliases are not supported");
            return attach(make_blank(to_location(mark)));
        }
        attach(copy(target->second, to_location(mark), nodes_));
    }

    void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                  const std::string& value) override {
        check_tag(mark, tag);
        Node node;
        node.kind = Node::Kind::scalar;
        node.style = tag == "?" ? Node::Style::plain : Node::Style::quoted;
        node.location = last_scalar_ = to_location(mark);
        node.text = value;
        save_anchor(anchor, node);
        attach(std::move(node));
    }

    void OnSequenceStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                         YAML::EmitterStyle::value) override {
        check_tag(mark, tag);
        open(Node::Kind::list, mark, anchor);
    }

    void OnMapStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                    YAML::EmitterStyle::value) override {
        check_tag(mark, tag);
        open(Node::Kind::mapping, mark, anchor);
    }

    void OnSequenceEnd() override { close(); }
    void OnMapEnd() override { close(); }

 private:
    struct Frame {
        Node node;
        YAML::anchor_t anchor = 0;
        std::optional<Node> key;
        std::vector<Node> merged;
    };

    void check_tag(const YAML::Mark& mark, const std::string& tag) {
        if (tags_ == Tags::ignored) return;
        if (tag != "?" && tag != "!" && tag != "tag:yaml.org,2002:str" && !tag.empty()) {
            errors_.add(to_location(mark), "YAML tags are not supported; to specify a string, quote the value");
        }
    }

    /// Returns a copy of `node` and adds its size to `total`. Throws TooManyNodes above the limit.
    Node copy(const Node& node, SourceLocation location, std::size_t& total) const {
        total += count_nodes(node);
        if (total > node_limit_) throw TooManyNodes(location);
        return node;
    }

    void save_anchor(YAML::anchor_t anchor, const Node& node) {
        if (anchor != 0) anchors_[anchor] = copy(node, node.location, anchored_nodes_);
    }

    void open(Node::Kind kind, const YAML::Mark& mark, YAML::anchor_t anchor) {
        Frame frame;
        frame.node.kind = kind;
        frame.node.location = to_location(mark);
        frame.anchor = anchor;
        stack_.push_back(std::move(frame));
    }

    void close() {
        Frame frame = std::move(stack_.back());
        stack_.pop_back();
        for (auto& other : frame.merged) {
            for (auto& entry : other.entries) {
                if (frame.node.find(entry.key) == nullptr) frame.node.entries.push_back(std::move(entry));
            }
        }
        save_anchor(frame.anchor, frame.node);
        attach(std::move(frame.node));
    }

    void attach(Node node) {
        ++nodes_;
        if (stack_.empty()) {
            root_ = std::move(node);
            return;
        }
        Frame& top = stack_.back();
        if (top.node.kind == Node::Kind::list) {
            top.node.items.push_back(std::move(node));
        } else if (!top.key) {
            top.key = std::move(node);
        } else {
            const Node key = std::move(*top.key);
            top.key.reset();
            add_entry(top, key, std::move(node));
        }
    }

    void add_entry(Frame& frame, const Node& key, Node value) {
        if (key.kind != Node::Kind::scalar) {
            errors_.add(key.location, "a mapping key must be a string");
        } else if (key.text == "<<" && key.style == Node::Style::plain) {
            merge(frame, std::move(value));
        } else if (const auto* first = frame.node.find(key.text)) {
            errors_.add(key.location, "duplicate key '{}'; first defined on line {}", key.text, first->location.line);
        } else {
            // If a key has no value, yaml-cpp gives the empty value the position of the next token. Use the key's
            // position instead, so that error messages point to the correct line.
            if (value.kind == Node::Kind::blank) value.location = key.location;
            frame.node.entries.push_back({key.text, key.location, std::move(value)});
        }
    }

    void merge(Frame& frame, Node value) {
        if (value.kind == Node::Kind::mapping) {
            frame.merged.push_back(std::move(value));
        } else if (value.kind == Node::Kind::list) {
            for (auto& item : value.items) merge(frame, std::move(item));
        } else {
            errors_.add(value.location, "the value of the merge key '<<' must be a mapping or a list of mappings");
        }
    }

    std::size_t node_limit_;
    Tags tags_;
    Diagnostics& errors_;
    Node root_;
    SourceLocation last_scalar_{1, 1};
    std::vector<Frame> stack_;
    std::map<YAML::anchor_t, Node> anchors_;
    std::size_t nodes_ = 0;
    std::size_t anchored_nodes_ = 0;  ///< Nested anchors each hold a copy of the same nodes.
};

bool is_variable_name(std::string_view name) {
    if (name.empty() || base::is_digit(name.front())) return false;
    return std::ranges::all_of(name, [](char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_'; });
}

/// Expands one variable reference. `reference` is the text between `${` and `}`.
Result<std::string, Error> expand_reference(std::string_view reference, const Environment& environment,
                                            EmptyVariable empty) {
    if (reference.contains("${"))
        return Error{"variable references cannot be nested; the default in ${NAME:-default} must be plain text"};
    const auto separator = reference.find(":-");
    const std::string name(reference.substr(0, separator));
    if (!is_variable_name(name)) {
        return Error{
            fmt::format("invalid variable reference '${{{}}}'; use ${{NAME}} or ${{NAME:-default}}", reference)};
    }
    auto value = environment(name);
    if (separator != std::string_view::npos && (!value || value->empty())) {
        const auto fallback = reference.substr(separator + 2);
        if (value && !fallback.empty() && empty == EmptyVariable::rejected)
            return Error{fmt::format("environment variable {} is empty; set it, or unset it to use the default", name)};
        return {boost::system::in_place_value, std::string(fallback)};
    }
    if (!value) return Error{fmt::format("environment variable {0} is not set; set it or use ${{{0}:-default}}", name)};
    if (!value->empty()) return {boost::system::in_place_value, *value};
    // An empty variable usually means a missing secret, and a blank setting can disable encryption.
    if (empty == EmptyVariable::rejected) return Error{fmt::format("environment variable {} is empty; set it", name)};
    return Error{fmt::format("environment variable {0} is empty; set it, or use ${{{0}:-}} if it is optional", name)};
}

void expand_variables(Node& node, const Environment& environment, Diagnostics& errors) {
    for (auto& item : node.items) expand_variables(item, environment, errors);
    for (auto& entry : node.entries) expand_variables(entry.value, environment, errors);
    if (node.kind != Node::Kind::scalar || !node.text.contains("${")) return;
    const bool selects_store = node.type != nullptr && node.type->selects_store;
    const auto empty = selects_store ? EmptyVariable::rejected : EmptyVariable::selects_default;
    auto text = substitute(node.text, environment, empty);
    if (!text) {
        errors.add(node, text.error().message);
        errors.mute(node.location);
        return;
    }
    node.text = std::move(*text);
    if (node.style == Node::Style::plain && node.text.empty()) node.kind = Node::Kind::blank;
    node.style = Node::Style::plain;
}

/// Returns true if `yaml` has no control characters other than tabs and line breaks. Otherwise reports the first one
/// and returns false. The YAML specification forbids these characters, but yaml-cpp accepts them.
bool check_characters(std::string_view yaml, Diagnostics& errors) {
    SourceLocation location{1, 1};
    for (const char c : yaml) {
        if (base::is_control(c) && c != '\t' && c != '\n' && c != '\r') {
            errors.add(location, "invalid YAML: unexpected control character");
            return false;
        }
        location =
            c == '\n' ? SourceLocation{location.line + 1, 1} : SourceLocation{location.line, location.column + 1};
    }
    return true;
}

/// Returns a hint about the likely cause of a syntax error. yaml-cpp reports only the token that it expected.
std::string syntax_hint(std::string_view yaml, const YAML::ParserException& error) {
    const std::string_view message = error.msg;
    std::string_view line = yaml;
    for (int number = 0; number < error.mark.line; ++number)
        line.remove_prefix(std::min(line.size(), line.find('\n') + 1));
    line = line.substr(0, line.find('\n'));
    // The hint uses fixed examples instead of the user's value, which could be a URL that contains a password.
    const auto column = static_cast<std::size_t>(error.mark.column);
    if (column > 0 && column < line.size() && line[column - 1] != ' ') {
        constexpr std::string_view hint =
            "; inside [...] or {{...}}, quote the value that contains this '{}', as in {}";
        if (line[column] == '?') return fmt::format(hint, '?', R"([route, "header:Authorization?"])");
        if (line[column] == '{') return fmt::format(hint, '{', R"(["http://${HOST}"] or { path: "/orders/{id}" })");
    }
    const auto indentation = line.substr(0, line.find_first_not_of(" \t"));
    const bool is_in_flow = message.contains("flow not found");  // Tabs are valid there.
    if (!is_in_flow && indentation.contains('\t')) return "; the line is indented with a tab; use spaces";
    if (line.contains("]:") && line.find_first_of("\"'") == std::string_view::npos) {
        return "; an address that starts with '[' must be quoted";
    }
    if (is_in_flow) return "; check for a missing ']' or '}' before this position";
    if (!message.contains("not found") && message != "illegal map value") return {};
    return "; check the indentation, and quote any value that contains ': '";
}

void assign_paths(Node& node, const std::string& path) {
    node.path = path;
    for (std::size_t i = 0; i < node.items.size(); ++i) assign_paths(node.items[i], fmt::format("{}[{}]", path, i));
    for (auto& entry : node.entries) assign_paths(entry.value, path.empty() ? entry.key : path + "." + entry.key);
}

/// Replaces an empty last line with a comment. yaml-cpp accepts a quoted value without its closing quote if only blank
/// space follows the last line break, and the rest of the file would silently become part of that value.
std::string with_final_comment(std::string_view yaml) {
    const auto lines = yaml.substr(0, yaml.find_last_not_of(" \t") + 1);
    return lines.ends_with('\n') ? std::string(lines) + '#' : std::string(yaml);
}

std::optional<Node> parse_tree(std::string_view yaml, std::size_t node_limit, Tags tags, Diagnostics& errors) {
    if (!check_characters(yaml, errors)) return std::nullopt;
    std::istringstream input{with_final_comment(yaml)};
    TreeBuilder builder(node_limit, tags, errors);
    Node root;
    try {
        YAML::Parser parser(input);
        if (!parser.HandleNextDocument(builder)) return root;
        root = builder.take_root();
        if (parser.HandleNextDocument(builder)) {
            errors.add(builder.take_root().location, "the file must contain only one YAML document");
        }
    } catch (const YAML::ParserException& error) {
        if (error.msg == YAML::ErrorMsg::EOF_IN_SCALAR) {
            // yaml-cpp reports the end of the file, which can be far from the mistake.
            errors.add(builder.last_scalar(), "invalid YAML: a quoted value after this position has no closing quote");
        } else {
            errors.add(to_location(error.mark), "invalid YAML: {}{}", error.msg, syntax_hint(yaml, error));
        }
        return std::nullopt;
    } catch (const TooManyNodes& error) {
        errors.add(error.location,
                   "the configuration is too large after expanding YAML aliases; the limit is {} keys and values{}",
                   node_limit, tags == Tags::rejected ? ", so share settings with named policies instead" : "");
        return std::nullopt;
    }
    return root;
}

}  // namespace

Environment process_environment() {
    return [](const std::string& name) -> std::optional<std::string> {
        const char* value = std::getenv(name.c_str());
        if (value == nullptr) return std::nullopt;
        return std::string(value);
    };
}

Result<std::string, Error> substitute(std::string_view text, const Environment& environment, EmptyVariable empty) {
    std::string out;
    while (true) {
        const auto start = text.find("${");
        if (start == std::string_view::npos) return {boost::system::in_place_value, out.append(text)};
        if (start > 0 && text[start - 1] == '$') {
            out.append(text.substr(0, start - 1)).append("${");
            text.remove_prefix(start + 2);
            continue;
        }
        out.append(text.substr(0, start));
        const auto end = text.find('}', start);
        if (end == std::string_view::npos) {
            return Error{"'${' has no closing '}'; use $${ for a literal '${'"};
        }
        const auto value = expand_reference(text.substr(start + 2, end - start - 2), environment, empty);
        if (!value) return value.error();
        out.append(*value);
        text.remove_prefix(end + 1);
    }
}

std::optional<Node> parse_yaml(std::string_view yaml, const Environment& environment, Diagnostics& errors) {
    if (!check_lines(yaml, errors)) return std::nullopt;
    auto root = parse_tree(yaml, max_nodes, Tags::rejected, errors);
    if (!root) return std::nullopt;
    assign_paths(*root, "");
    assign_types(*root, configuration_type());
    expand_variables(*root, environment, errors);
    return root;
}

std::optional<Node> parse_yaml_data(std::string_view yaml, Diagnostics& errors) {
    return parse_tree(yaml, max_nodes + yaml.size(), Tags::ignored, errors);
}

}  // namespace oncegate::config
