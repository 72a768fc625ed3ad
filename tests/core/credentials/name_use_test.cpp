// Shows all uses of a name side by side.
#include "core/credentials/name_use.hpp"

#include "support/catch.hpp"

namespace oncegate::core::name_use_test {
namespace {

using enum CredentialKind;

/// A column for the comparison has "always", "first" for Compared::if_sent_first, or "-". It ends with "+id" if the
/// operation ID hashes the value.
struct Row {
    CredentialKind kind;
    std::string_view name;
    std::string_view guessable_key;
    std::string_view random_key;       ///< The first request had a token.
    std::string_view random_key_only;  ///< It had no secret at all.
    std::string_view verified_scope;
    std::string_view other_uses;  ///< "guard" for NameUse::in_guard, and "verified" for binds_verified_caller.
};

// clang-format off
constexpr auto rows = std::to_array<Row>({
    //                             guessable key random key   no secret    verified scope
    {header, "Authorization",      "always+id", "always+id", "always+id", "always+id", ""},
    {header, "X-Api-Key",          "always+id", "always+id", "always+id", "-",         ""},
    {header, "X-User-Id",          "always+id", "always+id", "always+id", "-",         ""},
    {header, "X-Account-Id",       "always+id", "always+id", "always+id", "always+id", "guard verified"},
    {header, "X-Account-Token",    "always+id", "always+id", "always+id", "always+id", "verified"},
    {header, "X-Merchant-Sign",    "always+id", "always+id", "always+id", "always+id", "verified"},
    {header, "X-Account-Date",     "-",         "-",         "-",         "-",         "verified"},
    {header, "X-Member-Id",        "always+id", "always",    "always",    "-",         ""},
    {header, "Tl-Signature",       "always+id", "-",         "always",    "-",         ""},
    {header, "X-Dry-Run",          "always+id", "always",    "always",    "always",    "verified"},
    {header, "Last-Event-ID",      "always+id", "always",    "always",    "always",    "verified"},
    {header, "X-Theme",            "always+id", "-",         "first",     "-",         ""},
    {header, "Cf-IPCity",          "-+id",      "-",         "-",         "-",         ""},
    {header, "User-Agent",         "-",         "-",         "-",         "-",         ""},
    {header, "Idempotency-Key",    "-",         "-",         "-",         "-",         ""},
    {header, "X-Included",         "always+id", "always+id", "always+id", "always+id", "verified"},
    {header, "X-Ignored-Team",     "-",         "-",         "-",         "-",         "verified"},
    {cookie, "sessionid",          "always+id", "always+id", "always+id", "-",         ""},
    {cookie, "theme",              "always+id", "-",         "first",     "-",         ""},
    {cookie, "__hssc",             "-+id",      "-",         "-",         "-",         ""},
    {cookie, "_ga",                "-",         "-",         "-",         "-",         ""},
    {query,  "access_token",       "always+id", "always+id", "always+id", "-",         ""},
    {query,  "page",               "-",         "-",         "-",         "-",         ""},
    {client_cert, "",              "always+id", "always+id", "always+id", "-",         ""},
});
// clang-format on

std::string comparison_text(const NameUse& use) {
    const auto* word = use.compared == Compared::always ? "always" : use.compared == Compared::never ? "-" : "first";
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
        CHECK(comparison_text(use(CredentialSet::recognized, {true, true})) == row.random_key_only);
        CHECK(comparison_text(use(CredentialSet::tenant)) == row.verified_scope);
        CHECK(use(CredentialSet::all).in_guard == row.other_uses.starts_with("guard"));
        CHECK(use(CredentialSet::all).binds_verified_caller == row.other_uses.ends_with("verified"));
    }
}

}  // namespace
}  // namespace oncegate::core::name_use_test
