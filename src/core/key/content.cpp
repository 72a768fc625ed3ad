#include "core/key/content.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "core/credentials/binding.hpp"
#include "core/credentials/names.hpp"
#include "http/cookie.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

/// A short value may be a flag that all callers share, unless the name says that it is a session ID.
bool is_caller_cookie(std::string_view name, std::string_view value) {
    const auto letters = base::letters_of(name);
    const bool is_session_id = letters == "session" || letters.ends_with("sessionid") || letters.ends_with("sid");
    return is_session_id ? !http::is_empty_cookie_value(value) : value.size() >= 16;
}

bool is_error_response(const StoredResponse& response) {
    const auto has_grpc_error = [](const http::Fields& fields) {
        return fields.find("grpc-status").value_or("0") != "0";
    };
    return response.status >= 400 || has_grpc_error(response.fields) || has_grpc_error(response.trailers);
}

}  // namespace

bool is_content_path(const KeyRule& rule, const http::RequestHead& head) {
    if (!rule.uses_content) return false;
    const auto path = http::normalise_path(http::split_target(head.target).path);
    const auto other = path.ends_with('/') ? path.substr(0, path.size() - 1) : path + '/';
    return std::ranges::any_of(rule.content_paths,
                               [&](const auto& pattern) { return pattern.matches(path) || pattern.matches(other); });
}

bool identifies_caller(const CredentialSource& source, const std::vector<ScopeValue>& scope) {
    const auto& policy = source.policy;
    if (!verified_identity(policy.scope, scope).empty()) return true;
    for (std::size_t i = 0; i < scope.size(); ++i) {
        const auto kind = policy.scope[i].kind;
        if (scope[i].value && (kind == ScopePart::Kind::header || kind == ScopePart::Kind::cookie)) return true;
    }
    const CredentialFilter filter{policy, credential_set(policy, scope, KeyClass::guessable)};
    return std::ranges::any_of(read_credentials(source, filter), [&](const auto& item) {
        const auto kind = item.first.first;
        const auto& name = item.first.second;
        const auto& value = item.second.front();
        if (value.empty()) return false;
        const auto is_included = [&](const CredentialPart& entry) { return entry_matches(entry, kind, name); };
        if (std::ranges::any_of(policy.credentials.include, is_included)) return true;
        return classify_name(kind, name) > NameClass::unknown &&
               (kind != CredentialKind::cookie || is_caller_cookie(name, value));
    });
}

std::string content_key(const CredentialSource& source, const std::vector<ScopeValue>& scope,
                        const base::Digest& fingerprint) {
    base::Sha256 hash;
    hash.update(fingerprint);
    hash.update(bind_credentials(source, credential_set(source.policy, scope, KeyClass::guessable)));
    return std::string("content-").append(base::to_hex(hash.finish()));
}

bool is_copy(const Policy& policy, const Record& record, bool is_concurrent) {
    if (is_concurrent || record.state == State::in_flight || record.now_ms == 0) return true;
    const auto window = policy.key.content_window;
    if (record.state == State::unknown)
        return milliseconds(record.now_ms - record.lease_until_ms) < std::max(window, policy.lease);
    if (record.response && is_error_response(*record.response)) return false;
    return milliseconds(record.now_ms - record.completed_ms.value_or(record.created_ms)) < window;
}

}  // namespace oncegate::core
