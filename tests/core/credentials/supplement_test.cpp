// Tests the values that a retry must share beyond those that an operation ID hashes.
#include "core/credentials/supplement.hpp"

#include "core/credentials/binding.hpp"
#include "core/policy/presets.hpp"
#include "support/catch.hpp"

namespace oncegate::core::supplement_test {
namespace {

using Lines = std::vector<std::pair<std::string, std::string>>;
using enum CredentialSet;

constexpr std::string_view uuid = "8e03978e-40d5-43e8-bc93-6894a57f9324";
const std::pair<std::string, std::string> token{"Authorization", "Bearer 0123456789abcdef"};
const std::pair<std::string, std::string> api_key{"X-Api-Key", "0123456789abcdef"};

http::RequestHead post(const Lines& lines) {
    http::RequestHead head{"POST", "/", http::HttpVersion::http11, {}};
    for (const auto& [name, value] : lines) head.fields.add(name, value);
    return head;
}

Record record_of(const Lines& lines, CredentialSet set = recognized, const Policy& policy = {}) {
    Record record;
    record.fingerprint.spec = fingerprint_spec(policy.fingerprint);
    record.fingerprint.credentials = bind_credentials({policy, post(lines), uuid}, set);
    add_operation_id(record.id, record.fingerprint);
    return record;
}

/// Returns a record in the format of version 1.4.0 for a request without selected values.
Record record_without_supplement() {
    auto record = record_of({});
    record.fingerprint.credentials = "\1";
    return record;
}

std::string difference(const Record& record, const Lines& retry, const Policy& policy = {}) {
    return differing_credential({policy, post(retry), uuid}, record, 0).value_or("");
}

std::string difference(const Lines& first, const Lines& retry, CredentialSet set = recognized,
                       const Policy& policy = {}) {
    return difference(record_of(first, set, policy), retry, policy);
}

TEST_CASE("without a recognized secret, a retry needs the values of the first request and may add others") {
    const Lines first{{"X-Badge", "a"}, {"Cookie", "_shop=a"}};
    CHECK(difference(first, {{"X-Badge", "b"}, {"Cookie", "_shop=a"}}) == "header:x-badge");
    CHECK(difference(first, {{"X-Badge", "a"}}) == "cookie:_shop");
    CHECK(difference(first, {{"X-Badge", "a"}, {"Cookie", "theme=1; _shop=a"}, {"X-Screen", "1"}}).empty());
}

TEST_CASE("only a secret of 16 bytes or a client certificate exempts the unknown values") {
    const auto compares_unknown = [](const std::string& name, const std::string& value) {
        return !difference({{name, value}, {"X-Badge", "a"}}, {{name, value}, {"X-Badge", "b"}}).empty();
    };
    const std::string secret(16, 's');
    CHECK_FALSE(compares_unknown("Cookie", "session=" + secret));
    CHECK_FALSE(compares_unknown("Authorization", "Bearer " + secret));
    CHECK(compares_unknown("Cookie", "session=" + secret.substr(1)));
    CHECK(compares_unknown("Cookie", "authenticated=1"));
    CHECK(compares_unknown("Authorization", "Bearer undefined"));
    CHECK(compares_unknown("X-User-Id", secret));
    CHECK(compares_unknown("X-PostHog-Session-Id", secret));
    CHECK_FALSE(
        supplement_rule({{}, post({})}, recognized, {{{CredentialKind::client_cert, ""}, {"a"}}}).compares_unknown);
}

TEST_CASE("a signature is compared unless the first request had Authorization") {
    const std::string name = GENERATE("Signature", "Tl-Signature", "X-Hmac", "X_HMAC_SHA256");
    CHECK_FALSE(difference({api_key, {name, "a"}}, {api_key, {name, "b"}}).empty());
    CHECK_FALSE(difference({api_key, {name, "a"}}, {api_key}).empty());
    CHECK_FALSE(difference({api_key}, {api_key, {name, "b"}}).empty());
    CHECK(difference({token, {name, "a"}}, {token, {name, "b"}}).empty());
    CHECK(difference({{name, "a"}}, {{name, "b"}}, tenant).empty());
    CHECK(difference({{name, "a"}}, {{name, "b"}}, recognized, *preset("webhook")).empty());
}

TEST_CASE("the user that a gateway names is compared unless the caller is verified") {
    const std::string name = GENERATE("X-Member-Id", "X-Uid", "X-Forwarded-Subject");
    CHECK_FALSE(difference({token, {name, "a"}}, {token, {name, "b"}}).empty());
    CHECK_FALSE(difference({token}, {token, {name, "b"}}).empty());
    CHECK(difference({{name, "a"}}, {{name, "b"}}, tenant).empty());
}

TEST_CASE("a preview and the position in a stream are compared for every key and scope") {
    const auto set = GENERATE(tenant, recognized, all);
    const Lines headers{{"X-Dry-Run", "true"},        {"DryRun", "1"},         {"X_Test_Mode", "1"},
                        {"X-Sandbox", "1"},           {"X-Preview-Date", "1"}, {"X-Validate-Only", "1"},
                        {"Prefer", "a, TX=rollback"}, {"Last-Event-ID", "3"}};
    for (const auto& header : headers) {
        CAPTURE(header.first);
        CHECK_FALSE(difference({token, header}, {token}, set).empty());
        CHECK_FALSE(difference({token}, {token, header}, set).empty());
        CHECK(difference({token, header}, {token, header}, set).empty());
    }
    CHECK(difference({{"Prefer", "wait=1, tx=commit"}}, {{"Prefer", "tx = commit; a"}}, set).empty());
    CHECK(difference({{"Prefer", "wait=1"}}, {}, set).empty());
}

TEST_CASE("another caller does not learn that the first request was a preview") {
    CHECK(difference({{"Dry-Run", "1"}, {"X-Uid", "a"}}, {{"Dry-Run", "0"}, {"X-Uid", "b"}}) == "header:x-uid");
}

TEST_CASE("incidental values may change, but the identities of the same vendors may not") {
    const auto set = GENERATE(recognized, all);
    for (const auto* name : {"Cf-IPCity", "CloudFront-Viewer-Country-Name", "X-Vercel-IP-City", "Viewport-Width",
                             "X-App-Version", "X-Envoy-Peer-Metadata-Id", "X-Fapi-Customer-Ip-Address"})
        CHECK(difference({{name, "a"}}, {{name, "b"}}, set).empty());
    for (const std::string name : {"ph_phc_a_posthog", "mp_a_mixpanel", "AMP_0123abcdef", "kndctr_a_identity"})
        CHECK(difference({{"Cookie", name + "=a"}}, {}, set).empty());
    for (const auto* name : {"CloudFront-Viewer-Cert-Subject", "X-Appengine-User-Email", "Cf-Cert-Serial"})
        CHECK_FALSE(difference({{name, "a"}}, {{name, "b"}}, set).empty());
    for (const std::string start : {"amp_session=", "mp_cart=", "datadome=1, shop="})
        CHECK_FALSE(difference({{"Cookie", start + "a"}}, {{"Cookie", start + "b"}}, set).empty());
    Policy policy;
    policy.credentials.include = {{CredentialKind::header, "Cf-IPCity"}};
    CHECK(difference({{"Cf-IPCity", "a"}}, {{"Cf-IPCity", "b"}}, set, policy) == "header:cf-ipcity");
}

TEST_CASE("the supplement does not affect the operation ID") {
    const auto id_of = [](const Lines& lines) { return record_of(lines).fingerprint.operation; };
    auto old = record_without_supplement();
    add_operation_id(old.id, old.fingerprint);
    CHECK(id_of({{"Signature", "a"}, {"X-Dry-Run", "1"}, {"Cookie", "_shop=a"}}) == old.fingerprint.operation);
    const std::pair<std::string, std::string> workload{"X-Forwarded-Client-Cert", "Hash=1;URI=spiffe://mesh/a"};
    CHECK(id_of({workload, {"X-Uid", "a"}}) == id_of({workload}));
}

TEST_CASE("a record without a supplement keeps its replays") {
    const Lines lines{{"Signature", "a"}, {"X-Dry-Run", "1"}, {"X-Uid", "a"}};
    CHECK(difference(record_without_supplement(), lines).empty());
    CHECK(has_same_caller(uuid, record_without_supplement(), record_of(lines), 0));
    CHECK_FALSE(has_same_caller(uuid, record_of(lines), record_without_supplement(), 0));
}

TEST_CASE("a record without a supplement compares its selected values, unless they are now ignored") {
    CHECK(difference(record_without_supplement(), {api_key}) == "header:x-api-key");
    auto record = record_of({api_key});
    record.fingerprint.credentials.resize(record.fingerprint.credentials.size() - 18);  // Removes the empty supplement.
    CHECK(difference(record, {}) == "header:x-api-key");
    Policy policy;
    policy.credentials.ignore = {{CredentialKind::header, "X-Api-Key"}};
    CHECK(difference(record, {}, policy).empty());
}

TEST_CASE("the names that version 1.5.0 did not know do not apply to its records") {
    const auto of_version_1_5 = [](const Lines& lines) {
        auto record = record_of(lines);
        auto& binding = record.fingerprint.credentials;
        const auto start = binding.rfind(std::string(2, '\0') + '\4');
        REQUIRE(start != std::string::npos);
        binding[start + 2] = 0;
        binding.resize(start + 18);
        return record;
    };
    for (const auto* name : {"Precognition", "X-Up-Validate", "X-Amzn-Mtls-Clientcert", "X-ARR-ClientCert"}) {
        CAPTURE(name);
        CHECK_FALSE(difference({token, {name, "a"}}, {token, {name, "b"}}).empty());
        CHECK_FALSE(difference({token, {name, "a"}}, {token}).empty());
        CHECK(difference(of_version_1_5({token, {name, "a"}}), {token, {name, "a"}}).empty());
    }
    // That version took this cookie for a secret, and therefore stored none of the unknown values.
    const Lines first{token, {"Cookie", "ab.storage.sessionId.1=a"}};
    const Lines retry{token, {"Cookie", "ab.storage.sessionId.1=b"}};
    CHECK(difference(first, retry).empty());
    CHECK(difference(of_version_1_5(first), retry) == "cookie:ab.storage.sessionId.1");
}

TEST_CASE("the sender of an event may renew its certificate") {
    CHECK(difference({{"X-ARR-ClientCert", "a"}}, {{"X-ARR-ClientCert", "b"}}, recognized, *preset("webhook")).empty());
}

TEST_CASE("an addition to credentials.ignore repairs a record, and is valid for any scope") {
    Policy policy;
    policy.credentials.ignore = {{CredentialKind::header, "X-Sandbox"}, {CredentialKind::header, "Signature"}};
    CHECK(difference(record_of({{"Signature", "a"}, {"X-Sandbox", "a"}}), {{"Signature", "b"}}, policy).empty());
    policy.scope = {{ScopePart::Kind::client_cert, ""}};
    CHECK_FALSE(why_ignore_has_no_effect(policy, 0));
}

TEST_CASE("a supplement has a bounded size, compares every value and names no token") {
    Lines many;
    for (int i = 0; i < 500; ++i) many.emplace_back("X-" + std::to_string(i) + std::string(58, 'x'), "a");
    CHECK(record_of(many).fingerprint.credentials.size() <= 6 * 1024);
    CHECK(difference(many, many).empty());
    for (const std::size_t position : {0U, 250U, 499U}) {
        auto changed = many;
        changed[position].second = "b";
        CHECK_FALSE(difference(many, changed).empty());
    }
    const Lines full(many.begin(), many.begin() + 64);  // These values fill the binding and leave no excess.
    CHECK(difference(full, many).empty());
    for (const auto& cookie : {std::string(70, 'n') + "=a", std::string("c2VjcmV0IHRva2VuIHZhbHVl=")}) {
        CHECK(difference({{"Cookie", cookie}}, {}) == "cookie:*");
        CHECK(difference({{"Cookie", cookie}}, {{"Cookie", cookie + "; theme=1"}}).empty());
        CHECK(difference(Lines(), {{"Cookie", cookie}}).empty());
    }
}

}  // namespace
}  // namespace oncegate::core::supplement_test
