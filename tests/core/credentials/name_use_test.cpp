// Shows all uses of a name side by side.
#include "core/credentials/name_use.hpp"

#include "support/catch.hpp"

namespace oncegate::core::name_use_test {
namespace {

using enum CredentialKind;

/// Four columns say whether a retry needs the first request's value: "always", "never", or "first" if it may add a
/// value that the first request lacked. The suffix "+id" means that the operation ID hashes the value, compared or not.
struct Row {
    CredentialKind kind;
    std::string_view name;
    std::string_view guessable_key;
    std::string_view random_key;                 ///< The first request had a token.
    std::string_view random_key_without_secret;  ///< It had no value whose name suggests a secret.
    std::string_view verified_scope;
    std::string_view other_uses;  ///< "guard" for NameUse::in_guard, and "verified" for binds_verified_caller.
};

// clang-format off
constexpr auto rows = std::to_array<Row>({
    //                             guessable    random key   random key,  verified
    //                             key                       no secret    scope
    {header, "Authorization",      "always+id", "always+id", "always+id", "always+id", ""},
    {header, "X-Api-Key",          "always+id", "always+id", "always+id", "never",     ""},
    {header, "X-User-Id",          "always+id", "always+id", "always+id", "never",     ""},
    {header, "X-Account-Id",       "always+id", "always+id", "always+id", "always+id", "guard verified"},
    {header, "X-Account-Token",    "always+id", "always+id", "always+id", "always+id", "verified"},
    {header, "X-Merchant-Sign",    "always+id", "always+id", "always+id", "always+id", "verified"},
    {header, "X-Account-Date",     "never",     "never",     "never",     "never",     "verified"},
    {header, "X-Member-Id",        "always+id", "always",    "always",    "never",     ""},
    {header, "Tl-Signature",       "always+id", "never",     "always",    "never",     ""},
    {header, "X-Dry-Run",          "always+id", "always",    "always",    "always",    "verified"},
    {header, "Last-Event-ID",      "always+id", "always",    "always",    "always",    "verified"},
    {header, "Precognition",       "always+id", "always",    "always",    "always",    "verified"},
    {header, "X-ARR-ClientCert",   "always+id", "always",    "always",    "never",     ""},
    {header, "X-Theme",            "always+id", "never",     "first",     "never",     ""},
    {header, "Cf-IPCity",          "never+id",  "never",     "never",     "never",     ""},
    {header, "User-Agent",         "never",     "never",     "never",     "never",     ""},
    {header, "Idempotency-Key",    "never",     "never",     "never",     "never",     ""},
    {header, "X-Included",         "always+id", "always+id", "always+id", "always+id", "verified"},
    {header, "X-Ignored-Team",     "never",     "never",     "never",     "never",     "verified"},
    {cookie, "sessionid",          "always+id", "always+id", "always+id", "never",     ""},
    {cookie, "theme",              "always+id", "never",     "first",     "never",     ""},
    {cookie, "__hssc",             "never+id",  "never",     "never",     "never",     ""},
    {cookie, "_dd_s_v2",           "never+id",  "never",     "never",     "never",     ""},
    {cookie, "rl_session",         "always+id", "always+id", "always+id", "never",     ""},
    {cookie, "_ga",                "never",     "never",     "never",     "never",     ""},
    {query,  "access_token",       "always+id", "always+id", "always+id", "never",     ""},
    {query,  "page",               "never",     "never",     "never",     "never",     ""},
    {client_cert, "",              "always+id", "always+id", "always+id", "never",     ""},
});
// clang-format on

std::string comparison_text(const NameUse& use) {
    const auto* word = use.compared == Compared::always  ? "always"
                       : use.compared == Compared::never ? "never"
                                                         : "first";
    return std::string(word) + (use.in_operation_id ? "+id" : "");
}

TEST_CASE("the name of a value decides its uses") {
    Policy policy;
    policy.scope = {{ScopePart::Kind::caller, {}, true}};
    policy.credentials.include = {{header, "X-Included"}};
    policy.credentials.ignore = {{header, "X-Ignored-*"}, {header, "Authorization"}};
    for (const auto& row : rows) {
        CAPTURE(row.name);
        const auto use = [&](CredentialSet set, SupplementRule rule = {}) {
            return use_of(binding_filter(policy, set, rule), row.kind, row.name);
        };
        CHECK(comparison_text(use(CredentialSet::all)) == row.guessable_key);
        CHECK(comparison_text(use(CredentialSet::recognized)) == row.random_key);
        CHECK(comparison_text(use(CredentialSet::recognized, {true, true})) == row.random_key_without_secret);
        CHECK(comparison_text(use(CredentialSet::tenant)) == row.verified_scope);
        CHECK(use(CredentialSet::all).in_guard == row.other_uses.starts_with("guard"));
        CHECK(use(CredentialSet::all).binds_verified_caller == row.other_uses.ends_with("verified"));
    }
}

}  // namespace
}  // namespace oncegate::core::name_use_test
