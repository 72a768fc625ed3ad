#include "core/key/content.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "core/credentials/names.hpp"
#include "http/cookie.hpp"
#include "http/form/form.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

/// Returns true if `text` contains 20 characters that look like a token, unlike words such as "America/Los_Angeles".
bool contains_token(std::string_view text) {
    const auto is_separator = [](char c) { return c == '-' || c == '_'; };
    const auto is_lower_or_separator = [&](char c) { return (c >= 'a' && c <= 'z') || is_separator(c); };
    while (!text.empty()) {
        const auto run =
            base::take_while(text, [&](char c) { return base::is_alpha(c) || base::is_digit(c) || is_separator(c); });
        const bool is_words = std::ranges::any_of(run, is_separator) && std::ranges::all_of(run, is_lower_or_separator);
        if (run.size() >= 20 && !is_words) return true;
        if (run.empty()) text.remove_prefix(1);
    }
    return false;
}

/// classify_name() accepts many names, because comparing too much is safe. Here, a value that several callers share
/// would give one the response of another, so more evidence is required.
bool is_caller_value(CredentialKind kind, std::string_view name, std::string_view value) {
    // Clients send these values for a user who is not logged in. The last two are ":" and "{}" in Base64.
    const auto word = base::to_lower(value.substr(value.rfind(' ') + 1));
    for (const auto* placeholder : {"null", "undefined", "none", "false", "0", "anonymous", "guest", "deleted",
                                    "bearer", "token", "basic", "og==", "e30="}) {
        if (word == placeholder) return false;
    }
    const auto letters = base::letters_of(name);
    if (classify_name(kind, name) <= NameClass::unknown || letters.ends_with("clientid")) return false;
    if (kind != CredentialKind::cookie) return true;
    if (letters == "session" || letters.ends_with("sessionid") || letters == "sid")
        return !http::is_empty_cookie_value(value);
    const bool names_tenant = classify_name(kind, name) == NameClass::identifier && is_tenant_header(name);
    return !names_tenant && contains_token(http::decode_urlencoded(value, value.size()));
}

bool is_error_response(const StoredResponse& response) {
    const auto has_grpc_error = [](const http::Fields& fields) {
        return fields.find("grpc-status").value_or("0") != "0";
    };
    return response.status >= 400 || has_grpc_error(response.fields) || has_grpc_error(response.trailers);
}

}  // namespace

bool is_content_path(const KeyRule& rule, const http::RequestHead& head) {
    // A DELETE creates nothing, and "clear, add, clear" on a listed collection must end empty.
    if (!rule.uses_content || head.method == "DELETE") return false;
    const auto path = http::normalise_path(http::split_target(head.target).path);
    const auto other = path.ends_with('/') ? path.substr(0, path.size() - 1) : path + '/';
    return std::ranges::any_of(rule.content_paths,
                               [&](const auto& pattern) { return pattern.matches(path) || pattern.matches(other); });
}

bool identifies_caller(const CredentialSource& source, const std::vector<ScopeValue>& scope) {
    const CredentialFilter filter{source.policy, source.policy.credentials.largest_set};
    return identifies_caller(source.policy, scope, read_credentials(source, filter));
}

bool identifies_caller(const Policy& policy, const std::vector<ScopeValue>& scope,
                       const CredentialValues& credentials) {
    if (!verified_identity(policy.scope, scope).empty()) return true;
    for (std::size_t i = 0; i < scope.size(); ++i) {
        const auto kind = policy.scope[i].kind;
        const bool is_from_client = kind == ScopePart::Kind::header || kind == ScopePart::Kind::cookie;
        if (scope[i].value && is_from_client && !is_tenant_header(policy.scope[i].name)) return true;
    }
    return std::ranges::any_of(credentials, [&](const auto& item) {
        const auto kind = item.first.first;
        const auto& name = item.first.second;
        const auto& value = item.second.front();
        if (value.empty()) return false;
        const auto is_included = [&](const CredentialPart& entry) { return entry_matches(entry, kind, name); };
        if (std::ranges::any_of(policy.credentials.include, is_included)) return true;
        return is_caller_value(kind, name, value);
    });
}

void for_each_copy_value(const http::Fields& fields, const CredentialValues& credentials,
                         const std::function<void(std::string_view)>& add) {
    // A client that has read another version of the resource intends another write.
    for (const auto* name : {"If-Match", "If-None-Match", "If-Unmodified-Since"})
        add(fields.combined(name).value_or(""));
    for (const auto& [name, values] : credentials) {
        // Django changes this cookie in most responses to forms.
        if (name.first == CredentialKind::cookie && name.second == "messages") continue;
        const auto kind = static_cast<char>(name.first);
        for (const auto& value : values) {
            add({&kind, 1});
            add(name.second);
            add(value);
        }
    }
}

std::string content_key(const CredentialSource& source, const base::Digest& fingerprint) {
    base::Sha256 hash;
    hash.update(fingerprint);
    const auto credentials = read_credentials(source, {source.policy, source.policy.credentials.largest_set});
    for_each_copy_value(source.head.fields, credentials, [&](std::string_view value) { hash.update_prefixed(value); });
    return std::string("content-").append(base::to_hex(hash.finish()));
}

bool is_copy(const Policy& policy, const Record& record, std::chrono::nanoseconds age) {
    if (record.state == State::in_flight || record.now_ms == 0) return true;
    const auto window = policy.key.content_window;
    if (record.state == State::unknown)
        return milliseconds(record.now_ms - record.lease_until_ms) - age < std::max(window, policy.lease);
    if (record.response && is_error_response(*record.response)) return false;
    return milliseconds(record.now_ms - record.completed_ms.value_or(record.created_ms)) - age < window;
}

}  // namespace oncegate::core
