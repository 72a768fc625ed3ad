#pragma once
// A configuration put together from single settings: "routes[].idempotency.ttl" = "24h".

#include <string>
#include <utility>
#include <vector>

namespace config_test {

class SettingsTree {
 public:
    /// Sets, or replaces, what `path` names. `name[]` is a list with one item. `yaml` is written as it is.
    SettingsTree& set(const std::string& path, std::string yaml) {
        const auto dot = path.find('.');
        SettingsTree& child = below(path.substr(0, dot));
        if (dot == std::string::npos) {
            child.value_ = std::move(yaml);
            child.below_.clear();
        } else {
            child.set(path.substr(dot + 1), std::move(yaml));
        }
        return *this;
    }

    std::string yaml() const {
        if (below_.empty()) return value_;
        std::string text;
        for (const auto& [name, tree] : below_) {
            const bool list = name.ends_with("[]");
            text.append(text.empty() ? "{ " : ", ").append(name, 0, name.size() - (list ? 2 : 0));
            text.append(list ? ": [ " : ": ").append(tree.yaml()).append(list ? " ]" : "");
        }
        return text + " }";
    }

 private:
    SettingsTree& below(const std::string& name) {
        for (auto& [known, tree] : below_) {
            if (known == name) return tree;
        }
        return below_.emplace_back(name, SettingsTree{}).second;
    }

    std::string value_ = "{}";
    std::vector<std::pair<std::string, SettingsTree>> below_;
};

}  // namespace config_test
