#include "admin/records/lookup.hpp"

#include <algorithm>
#include <boost/json/serialize.hpp>
#include <charconv>
#include <limits>
#include <utility>

#include "admin/api/json_body.hpp"
#include "base/cidr.hpp"
#include "base/text/ascii.hpp"
#include "core/key/key.hpp"
#include "http/authority.hpp"
#include "http/routing/route_table.hpp"

namespace oncegate::admin {

namespace json = boost::json;
using core::ScopePart;
using Scope = Result<std::vector<core::ScopeValue>, std::string>;

namespace {

/// As read_scope() of core finds it in a request (core/scope).
std::string as_read(const ScopePart& part, std::string_view text) {
    switch (part.kind) {
        case ScopePart::Kind::host: return base::to_lower(http::host_of(text));
        case ScopePart::Kind::path: return http::normalise_path(text);
        case ScopePart::Kind::client_ip: return base::canonical_address(text).value_or(std::string(text));
        case ScopePart::Kind::header:
        case ScopePart::Kind::auth: return std::string(base::trim_ows(text));
        case ScopePart::Kind::route:
        case ScopePart::Kind::method:
        case ScopePart::Kind::jwt:
        case ScopePart::Kind::client_cert: break;
    }
    return std::string(text);
}

/// What the configuration says of the part; empty when only a request can.
std::string known_value(const config::Route& route, const ScopePart& part) {
    if (part.kind == ScopePart::Kind::route) return route.name;
    const bool one_method = part.kind == ScopePart::Kind::method && route.enforced_methods.size() == 1;
    return one_method ? route.enforced_methods.front() : std::string();
}

const json::key_value_pair* find_member(const json::object& given, std::string_view name) {
    const auto* const found = std::find_if(given.begin(), given.end(), [&](const auto& member) {
        return base::iequals({member.key().data(), member.key().size()}, name);
    });
    return found == given.end() ? nullptr : found;
}

std::string parts_of(const config::Route& route) {
    std::string parts;
    for (const auto& part : route.policy->scope) {
        parts.append(parts.empty() ? "" : ", ").append(core::name_of(part)).append(part.optional ? "?" : "");
    }
    return parts;
}

std::string one_key(const core::KeyRule& rule, std::string_view text) {
    core::KeyRule lenient = rule;
    lenient.min_length = 1;
    lenient.max_length = std::numeric_limits<std::size_t>::max();
    lenient.pattern = nullptr;
    lenient.reject_personal_data = false;
    for (const auto syntax : {rule.syntax, core::KeySyntax::any}) {
        lenient.syntax = syntax;
        if (auto key = core::parse_key(lenient, text)) return std::move(*key);
    }
    return std::string(text);
}

}  // namespace

std::optional<core::RecordId> read_id(std::string_view hex) {
    core::RecordId id{};
    if (hex.size() != 2 * id.size()) return std::nullopt;
    for (std::size_t i = 0; i < id.size(); ++i) {
        const auto* const end = hex.data() + 2 * i + 2;
        const auto [stopped, error] = std::from_chars(hex.data() + 2 * i, end, id[i], 16);
        if (error != std::errc() || stopped != end) return std::nullopt;
    }
    return id;
}

const config::Route* find_keyed_route(const config::Config& config, std::string_view name) {
    const auto found = std::find_if(config.routes.begin(), config.routes.end(),
                                    [&](const config::Route& route) { return route.policy && route.name == name; });
    return found == config.routes.end() ? nullptr : &*found;
}

Scope read_scope(const config::Route& route, const json::value* given, Unsaid unsaid) {
    static const json::object nothing;
    if (given != nullptr && !given->is_object()) return std::string("\"scope\" must be an object of names and texts.");
    const auto& values = given == nullptr ? nothing : given->get_object();
    std::vector<core::ScopeValue> scope;
    std::size_t used = 0;
    for (const auto& part : route.policy->scope) {
        const auto name = core::name_of(part);
        auto value = known_value(route, part);
        const auto* const member = find_member(values, name);
        if (member != nullptr) {
            ++used;
            const auto& said = member->value();
            if (said.is_structured()) return std::string("\"").append(name).append("\" of the scope must be a text.");
            // A claim can be a number or a truth value.
            if (!said.is_null()) {
                value = as_read(part, said.is_string() ? std::string(view_of(said.get_string()))
                                                       : std::string(json::serialize(said)));
            }
        }
        if (value.empty() && !part.optional)
            return std::string("The scope needs ")
                .append(name)
                .append(": it is [")
                .append(parts_of(route))
                .append("].");
        if (value.empty() && member == nullptr && unsaid == Unsaid::refused)
            return std::string("The scope needs ")
                .append(name)
                .append(" too: null, or an empty text, for the requests that came without it.");
        scope.push_back({name, value.empty() ? std::nullopt : std::optional(std::move(value))});
    }
    if (used == values.size()) return scope;
    return std::string("The scope of this route is [").append(parts_of(route)).append("] and nothing else.");
}

std::optional<std::string> read_key(const core::KeyRule& rule, const json::value& given) {
    if (given.is_string()) return one_key(rule, view_of(given.get_string()));
    if (!given.is_array() || given.get_array().empty()) return std::nullopt;
    std::vector<std::string> parts;
    for (const auto& part : given.get_array()) {
        if (!part.is_string()) return std::nullopt;
        parts.push_back(one_key(rule, view_of(part.get_string())));
    }
    return core::join_key(parts);
}

Task<Result<core::RecordId, Answer>> named_record(const Call& call) {
    if (const auto id = read_id(call.place)) co_return *id;
    const auto beginning = call.services.log_names.record_called(call.place);
    if (!beginning)
        co_return problem(404, "A record is named by its id (64 hexadecimal digits) or by its key_hash (32 of them).");
    store::ListRecords wanted;
    wanted.beginning.assign(beginning->begin(), beginning->end());
    do {
        auto page = co_await call.services.store.execute(wanted);
        if (page.has_error()) co_return problem(page.error());
        if (!page->records.empty()) co_return page->records.front().id;
        wanted.cursor = std::move(page->next);
    } while (!wanted.cursor.empty());
    co_return problem(404,
                      "No record has this key_hash. Its key is free, or the name is from a log that was written with "
                      "another secret.");
}

}  // namespace oncegate::admin
