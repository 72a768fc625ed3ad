#include "cli/init/routes.hpp"

#include <algorithm>
#include <map>

#include "base/text/ascii.hpp"
#include "http/routing/route_table.hpp"

namespace oncegate::cli::init {
namespace {

/// Routes are matched sequentially, and an operator must be able to review them.
constexpr std::size_t max_routes = 50;

/// The operations that get a route. Each level includes the previous ones.
enum class Detail : std::uint8_t { none, body_keys, required_keys, declared_keys };

struct Pattern {
    http::PathPattern path;
    std::string order;  ///< Omits placeholder names. Sorts literals before placeholders, as OpenAPI matches them.
    bool exact = true;  ///< False if the pattern matches more paths than the template.
};

/// Converts an OpenAPI path template. A segment that a route cannot express becomes a placeholder.
Pattern to_pattern(const std::string& path_template) {
    Pattern pattern;
    const auto end = path_template.find_first_of("?#");
    pattern.exact = end == std::string::npos;
    const auto normalized = http::normalize_path(path_template.substr(0, end));
    std::string text;
    for (std::string_view rest = normalized; base::consume(rest, '/');) {
        const auto segment = base::take_while(rest, [](char c) { return c != '/'; });
        const bool is_placeholder = segment.starts_with('{') && segment.find('}') + 1 == segment.size();
        if (segment.contains('*') || segment.ends_with("+}")) {
            text += "/**";
            pattern.order += "/\xff";
            pattern.exact = false;
            break;
        }
        std::string encoded = "/";
        for (const char c : segment) {
            const bool escape = c <= ' ' || c > '~' || (c == '$' && encoded == "/");
            encoded += escape ? fmt::format("%{:02X}", static_cast<unsigned char>(c)) : std::string(1, c);
        }
        const bool is_valid = http::PathPattern::parse(encoded) && encoded.find('{', 2) == std::string::npos;
        const bool is_literal = is_valid && !is_placeholder;
        text += is_valid ? encoded : "/{id}";
        pattern.order += is_literal ? encoded : "/\xfe";
        pattern.exact &= is_literal || is_placeholder;
    }
    pattern.path = *http::PathPattern::parse(text);
    return pattern;
}

bool is_in_body(const std::string& source) { return source.starts_with("json:") || source.starts_with("form:"); }

/// Returns true if `route` could reject a valid request for `operation`, because it requires a key or treats the path
/// as a variant of its own.
bool obstructs(const Pattern& route, bool required, const Pattern& operation) {
    const auto& path = operation.path.text();
    if (required && operation.order <= route.order && !route.path.common_examples(operation.path).empty()) return true;
    return route.path.respell(path) && !route.path.matches(path);
}

class Planner {
 public:
    Planner(const Api& api, Detail detail) : api_(api), detail_(detail) {
        // The order of the sources decides which key is used, so it must not depend on the order of the paths.
        std::set<std::string> sources;
        for (const auto& operation : api.operations)
            sources.insert(operation.key.sources.begin(), operation.key.sources.end());
        for (const auto& source : sources) {
            if (detail == Detail::none || !is_in_body(source)) default_key_.add(source);
        }
        default_key_.add("header:Idempotency-Key");
    }

    /// Returns nullopt if the level of detail needs too many routes.
    std::optional<std::vector<PlannedRoute>> plan() {
        std::vector<std::pair<const Operation*, Pattern>> others;
        for (const auto& operation : api_.operations) {
            auto pattern = to_pattern(operation.base_path + operation.path);
            const auto& key = operation.key;
            if ((detail_ >= Detail::body_keys && std::ranges::any_of(key.sources, is_in_body)) ||
                (detail_ >= Detail::required_keys && key.required)) {
                add_operation(operation, pattern);
                continue;
            }
            if (detail_ == Detail::declared_keys && !key.sources.empty()) add_prefix(operation);
            others.emplace_back(&operation, std::move(pattern));
        }
        // An obstructed operation gets its own route, which can in turn obstruct another operation.
        const auto add_if_obstructed = [&](const auto& other) {
            const bool obstructed = is_obstructed(other.first->method, other.second);
            if (obstructed) add_operation(*other.first, other.second);
            return obstructed;
        };
        do {
            if (operations_.size() + prefixes_.size() > max_routes) return std::nullopt;
        } while (std::erase_if(others, add_if_obstructed) > 0);
        return list_routes();
    }

 private:
    struct Entry {
        Pattern pattern;
        Key key;
    };

    void add_operation(const Operation& operation, const Pattern& pattern) {
        auto& key =
            operations_.try_emplace({pattern.order, operation.method}, Entry{pattern, operation.key}).first->second.key;
        for (const auto& source : operation.key.sources) key.add(source);
        key.required &= operation.key.required && pattern.exact && detail_ >= Detail::required_keys;
    }

    /// Adds a route for the first segment after the base path, so that logs and metrics distinguish the resources.
    void add_prefix(const Operation& operation) {
        const auto resource = operation.path.substr(0, operation.path.find('/', 1));
        const auto pattern = to_pattern(operation.base_path + resource + "/**");
        if (!resource.contains('{') && pattern.path.text() != "/**") prefixes_.emplace(pattern.order, pattern);
    }

    bool is_obstructed(const std::string& method, const Pattern& pattern) const {
        for (const auto& [id, entry] : operations_) {
            if (id.second == method && obstructs(entry.pattern, entry.key.required, pattern)) return true;
        }
        return std::ranges::any_of(prefixes_, [&](const auto& each) { return obstructs(each.second, false, pattern); });
    }

    std::vector<PlannedRoute> list_routes() const {
        std::vector<PlannedRoute> routes;
        for (const auto& [id, entry] : operations_) {
            PlannedRoute route{{id.second}, entry.pattern.path.text(), entry.key};
            for (const auto& source : default_key_.sources) {
                if (!route.key.required) route.key.add(source);
            }
            if (!routes.empty() && routes.back().path == route.path && routes.back().key == route.key) {
                routes.back().methods.push_back(id.second);
            } else {
                routes.push_back(std::move(route));
            }
        }
        const std::vector<std::string> methods(write_methods.begin(), write_methods.end());
        for (const auto& [order, pattern] : prefixes_) routes.push_back({methods, pattern.path.text(), default_key_});
        routes.push_back({methods, "/**", default_key_});
        return routes;
    }

    const Api& api_;
    Detail detail_;
    Key default_key_;
    std::map<std::pair<std::string, std::string>, Entry> operations_;  ///< By Pattern::order and method.
    std::map<std::string, Pattern> prefixes_;                          ///< By Pattern::order.
};

}  // namespace

std::vector<PlannedRoute> plan_routes(Api& api) {
    auto routes = Planner(api, Detail::declared_keys).plan();
    if (!routes) routes = Planner(api, Detail::required_keys).plan();
    if (!routes) routes = Planner(api, Detail::body_keys).plan();
    if (!routes) {
        api.not_derived.insert("routes: too many operations have a key in the body, so every request body is searched");
        routes = Planner(api, Detail::none).plan();
    }
    std::size_t undeclared = 0;
    std::vector<const Operation*> relaxed;
    for (const auto& operation : api.operations) {
        if (operation.key.sources.empty()) ++undeclared;
        if (!operation.key.required) continue;
        const auto order = to_pattern(operation.base_path + operation.path).order;
        const auto requires_key = [&](const PlannedRoute& route) {
            return route.key.required && std::ranges::contains(route.methods, operation.method) &&
                   to_pattern(route.path).order == order;
        };
        if (std::ranges::none_of(*routes, requires_key)) relaxed.push_back(&operation);
    }
    if (undeclared > 0) {
        api.not_derived.insert(
            fmt::format("key: {} of {} write operations declare no key; they accept an optional "
                        "Idempotency-Key header",
                        undeclared, api.operations.size()));
    }
    if (!relaxed.empty()) {
        api.not_derived.insert(fmt::format(
            "key: a required key is optional in {} of {} write operations, such as {} "
            "{}, for lack of an exact route",
            relaxed.size(), api.operations.size(), relaxed.front()->method, printable(relaxed.front()->path)));
    }
    return std::move(*routes);
}

}  // namespace oncegate::cli::init
