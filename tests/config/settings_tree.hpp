#pragma once
// Builds a YAML configuration from individual settings, such as "routes[].idempotency.ttl" = "24h".

#include <string>
#include <utility>
#include <vector>

namespace config_test {

class SettingsTree {
 public:
    /// Sets or replaces the value at `path`. `name[]` denotes a list with one item. `yaml` is inserted verbatim.
    SettingsTree& set(const std::string& path, std::string yaml) {
        const auto dot = path.find('.');
        SettingsTree& child = find_or_add_child(path.substr(0, dot));
        if (dot == std::string::npos) {
            child.value_ = std::move(yaml);
            child.children_.clear();
        } else {
            child.set(path.substr(dot + 1), std::move(yaml));
        }
        return *this;
    }

    std::string yaml() const {
        if (children_.empty()) return value_;
        std::string text;
        for (const auto& [name, tree] : children_) {
            const bool list = name.ends_with("[]");
            text.append(text.empty() ? "{ " : ", ").append(name, 0, name.size() - (list ? 2 : 0));
            text.append(list ? ": [ " : ": ").append(tree.yaml()).append(list ? " ]" : "");
        }
        return text + " }";
    }

 private:
    SettingsTree& find_or_add_child(const std::string& name) {
        for (auto& [child_name, tree] : children_) {
            if (child_name != name && child_name != name + "[]") continue;
            child_name = name;
            return tree;
        }
        return children_.emplace_back(name, SettingsTree{}).second;
    }

    std::string value_ = "{}";
    std::vector<std::pair<std::string, SettingsTree>> children_;
};

}  // namespace config_test
