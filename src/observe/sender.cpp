#include "observe/sender.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "core/credentials/names.hpp"
#include "http/form/form.hpp"

namespace oncegate::observe {

namespace {

using core::CredentialKind;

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

/// Clients send these values for a user who is not logged in. The last two are ":" and "{}" in Base64.
bool is_placeholder(std::string_view value) {
    // Only the last word counts, so that a scheme, a parameter name and quotes make no difference.
    constexpr std::string_view delimiters = " \t\"'(){}=:";
    // A token ends with a longer word, and need not be decoded. The first two characters may belong to an escape.
    constexpr std::size_t long_word = std::string_view("undefined").size() + 3;
    value = value.substr(0, value.find_last_not_of(delimiters) + 1);
    const auto is_plain = [&](char c) { return c != '%' && c != '+' && !delimiters.contains(c); };
    if (value.size() >= long_word && std::ranges::all_of(value.substr(value.size() - long_word), is_plain))
        return false;

    auto word = base::to_lower(http::decode_urlencoded(value, value.size()));
    word.erase(word.find_last_not_of(delimiters) + 1);
    word.erase(0, word.find_last_of(delimiters) + 1);
    for (const auto* placeholder : {"", "null", "undefined", "none", "false", "0", "anonymous", "guest", "deleted",
                                    "bearer", "token", "basic", "og", "e30"}) {
        if (word == placeholder) return true;
    }
    return false;
}

/// core::traits_of() accepts many more names, because comparing too much is safe.
bool is_session_cookie(std::string_view name, std::string_view value) {
    const auto letters = base::letters_of(name);
    if (letters == "session" || letters == "sessionid" || letters == "sid") return true;
    const bool names_session = letters.ends_with("session") || letters.ends_with("sessionid") ||
                               letters.ends_with("sessid") || name.ends_with(".sid");
    return names_session && contains_token(http::decode_urlencoded(value, value.size()));
}

/// A client certificate does not count, because nothing shows whether it belongs to a user or to a gateway.
bool is_verified(const Sender& sender) {
    for (std::size_t i = 0; i < sender.caller.scope.size(); ++i) {
        const auto& part = sender.caller.source.policy.scope[i];
        const auto& value = sender.caller.scope[i].value;
        if (value && core::is_verified_part(part) && part.kind != core::ScopePart::Kind::client_cert &&
            !is_placeholder(*value))
            return true;
    }
    return false;
}

bool is_caller_value(const Sender& sender, CredentialKind kind, std::string_view name, std::string_view value) {
    if (kind == CredentialKind::client_cert && sender.peer.trust == http::Peer::Trust::trusted) return false;
    // A token cannot contain brackets (RFC 9110, section 11.2), but "[object Object]" and an unexpanded "${token}" do.
    const auto has = [&](char c) { return value.contains(c); };
    if (name == "authorization" && (has('[') || has('{') || has('<'))) return false;
    const auto& rule = sender.caller.source.policy.credentials;
    // An entry that matches every name does not state which of them identifies a caller.
    const auto names_it = [&](const auto& entry) {
        return entry.name != "*" && core::entry_matches(entry, kind, name);
    };
    const bool is_recognized = kind == CredentialKind::cookie
                                   ? is_session_cookie(name, value)
                                   : kind == CredentialKind::header && name == "authorization";
    return (std::ranges::any_of(rule.include, names_it) ||
            (is_recognized && std::ranges::none_of(rule.ignore, names_it))) &&
           !is_placeholder(value);
}

}  // namespace

bool identifies_caller(const Sender& sender) {
    return is_verified(sender) || std::ranges::any_of(sender.caller.credentials, [&](const auto& item) {
               return is_caller_value(sender, item.first.first, item.first.second, item.second.front());
           });
}

void for_each_sender_value(const Sender& sender, const std::function<void(std::string_view)>& add) {
    const auto& fields = sender.caller.source.head.fields;
    // A client that has read another version of the resource intends another write. `credentials.ignore` may omit
    // Authorization, but a value that is usually shared can still be a user's token.
    for (const auto* name : {"If-Match", "If-None-Match", "If-Unmodified-Since", "Authorization"})
        add(fields.combined(name).value_or(""));
    // A client can forge these two values, so they only separate writes.
    if (!is_verified(sender)) {
        add(fields.find("User-Agent").value_or(""));
        add(http::claimed_address(sender.peer, fields));
    }
    for (const auto& [name, values] : sender.caller.credentials) {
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

}  // namespace oncegate::observe
