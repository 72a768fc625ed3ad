// Tests which requests have the same credentials, and the `caller` and `cookie` scope parts.
#include "core/credentials/selection.hpp"

#include "base/text/encoding.hpp"
#include "core/credentials/binding.hpp"
#include "core/credentials/supplement.hpp"
#include "core/policy/presets.hpp"
#include "core/record/match.hpp"
#include "core/record/scope.hpp"
#include "support/catch.hpp"

namespace oncegate::core::credentials_test {
namespace {

using Kind = ScopePart::Kind;

constexpr std::string_view uuid = "8e03978e-40d5-43e8-bc93-6894a57f9324";
constexpr std::int64_t now = 1'800'000'000;

http::RequestHead post(http::Fields fields, std::string target = "/") {
    return {"POST", std::move(target), http::HttpVersion::http11, std::move(fields)};
}

Record record_of(const CredentialSource& source, CredentialSet set, http::Fields response = {}) {
    Record record;
    record.fingerprint.spec = fingerprint_spec(source.policy.fingerprint);
    record.fingerprint.credentials = bind_credentials(source, set);
    auto stored = std::make_shared<StoredResponse>();
    stored->fields = std::move(response);
    record.response = std::move(stored);
    return record;
}

std::string difference(const http::RequestHead& first, const http::RequestHead& retry, CredentialSet set,
                       const Policy& policy = {}, http::Fields response = {}) {
    const auto record = record_of({policy, first, uuid}, set, std::move(response));
    return differing_credential({policy, retry, uuid}, record, now).value_or("");
}

/// Compares two requests with a random key. Both receive the same secret, so that unknown names are not compared.
bool same(http::RequestHead a, http::RequestHead b, const Policy& policy = {}) {
    for (auto* head : {&a, &b}) head->fields.add("X-Secret", "0123456789abcdef");
    return difference(a, b, CredentialSet::recognized, policy).empty();
}

http::RequestHead header(std::string_view name, std::string_view value) { return post({http::FieldView{name, value}}); }
http::RequestHead cookies(std::string_view value) { return header("Cookie", value); }
bool is_bound(std::string_view name, const Policy& policy = {}) {
    return !same(header(name, "a"), header(name, "b"), policy);
}

std::string jwt(std::string_view claims) {
    return "eyJhbGciOiJIUzI1NiJ9." + base::encode_base64(claims, base::Base64::url) + ".c2ln";
}

TEST_CASE("common authentication headers are credentials, and headers that vary between retries are not") {
    for (const auto* name : {"Authorization",
                             "Proxy-Authorization",
                             "X-Tenant-Id",
                             "Sudo",
                             "x-api-key",
                             "X_API_KEY",
                             "apikey",
                             "X-Goog-Api-Key",
                             "Ocp-Apim-Subscription-Key",
                             "Private-Token",
                             "X-Shopify-Access-Token",
                             "X-Session-ID",
                             "X-Forwarded-User",
                             "Cf-Access-Jwt-Assertion",
                             "X-Goog-IAP-JWT-Assertion",
                             "X-Amzn-Oidc-Data",
                             "X-Amzn-Oidc-Identity",
                             "X-MS-CLIENT-PRINCIPAL",
                             "X-Forwarded-Client-Cert",
                             "X-Userinfo",
                             "X-Endpoint-API-UserInfo",
                             "X-Access-Key-Id"}) {
        CAPTURE(name);
        CHECK(is_bound(name));
    }
    for (const auto* name : {"Idempotency-Key", "User-Agent", "X-Request-Id", "X-CSRF-Token", "DPoP"}) {
        CAPTURE(name);
        CHECK_FALSE(is_bound(name));
    }
    CHECK(same(header("X-Api-Key", "a"), header("x-api-key", "a")));
    CHECK_FALSE(same(header("X-Api-Key", "a"), header("Api-Key", "a")));
    Policy policy;
    policy.key.from[0][0].name = "Client-Token";
    CHECK_FALSE(is_bound("Client-Token", policy));
}

TEST_CASE("with a guessable key, cookies are compared by name, except for those known to vary") {
    const auto same = [](const auto& a, const auto& b) { return difference(a, b, CredentialSet::all).empty(); };
    CHECK(same(cookies("a=1; b=2"), cookies("b=2;a=1;")));
    CHECK(same(cookies("a=1; b=2"), post({{"cookie", "b=2"}, {"cookie", "a=1"}})));
    CHECK(same(cookies("a=1; _ga=1"), cookies("AWSALB=x==; a=1; _ga=2; _ga_X1=3")));
    CHECK_FALSE(same(cookies("a=1"), cookies("a=1; b=2")));
    CHECK_FALSE(same(cookies("a=1"), cookies("A=1")));
    CHECK_FALSE(same(cookies("a=1; a=2"), cookies("a=2; a=1")));
    CHECK_FALSE(same(cookies("_ga=1, s=a"), cookies("_ga=1, s=b")));
    CHECK_FALSE(same(cookies("_gateway_session=a"), cookies("_gateway_session=b")));
    CHECK_FALSE(same(cookies("AWSELBAuthSessionCookie-0=a"), cookies("AWSELBAuthSessionCookie-0=b")));
}

TEST_CASE("with a guessable key, every header is compared unless it is known to vary") {
    const auto differs = [](std::string_view name) {
        return difference(header(name, "a"), header(name, "b"), CredentialSet::all);
    };
    for (const std::string name : {"X-WSSE", "Sudo", "Ssl-Client-Subject-Dn", "X-Candidate", "Accept-Tenant",
                                   "X-Forwarded-Employee", "Content-Owner", "Sec-Badge", "Signature"})
        CHECK(differs(name) == "header:" + base::to_lower(name));
    for (const auto* name : {"Content-Length", "Accept-Encoding", "User-Agent", "traceparent", "X-Amzn-Trace-Id",
                             "X-Request-ID", "X-Amz-Date", "grpc-timeout", "x-stainless-retry-count", "CF-Ray",
                             "X-CB-Retry-Attempt", "X-Stripe-Client-Telemetry", "X-Forwarded-For", "X-Amz-Target",
                             "Trace-Id", "X-TraceId", "Timestamp", "Retry-Count", "Client-IP"})
        CHECK(differs(name).empty());
    CHECK(difference(header("X-Who", "a"), post({}), CredentialSet::all) == "header:x-who");
    CHECK(difference(post({}), header("X-Who", "a"), CredentialSet::all) == "header:x-who");
    Policy policy;
    policy.fingerprint.off = true;
    CHECK_FALSE(
        difference(header("Stripe-Account", "a"), header("Stripe-Account", "b"), CredentialSet::all, policy).empty());
}

TEST_CASE("with a random key and a secret, only cookies that suggest a session are compared") {
    CHECK(same(cookies("sessionid=a; theme=1; sidebar=1"), cookies("sessionid=a; theme=2; mp_1_mixpanel=x")));
    for (const std::string name : {"sessionid", "connect.sid", "session.sig", ".AspNetCore.Cookies", "remember_me"})
        CHECK_FALSE(same(cookies(name + "=1"), cookies(name + "=2")));
    CHECK_FALSE(same(cookies("theme=1, session=a"), cookies("theme=1, session=b")));
}

TEST_CASE("a repeated cookie has all of its values in the scope") {
    const std::vector<ScopePart> scope{{Kind::cookie, "tenant", false}};
    CHECK(read_scope(scope, {"r", cookies("tenant=a; tenant=b")})->front().value == "a;b");
    CHECK(read_scope(scope, {"r", cookies("tenant=; Tenant=a; xtenant=a")}).has_error());
}

TEST_CASE("a cookie also matches the value that the recorded response set") {
    const auto retry = [](std::string_view value) {
        return difference(cookies("session=old"), cookies(value), CredentialSet::all, {},
                          {{"Set-Cookie", "session=new; Path=/"}, {"set-cookie", "messages=m; Max-Age=60"}});
    };
    for (const auto* value : {"session=old", "session=new", "messages=m; session=old"}) CHECK(retry(value).empty());
    for (const auto* value : {"session=other", "session=new; session=other", "messages=m", "session=m"})
        CHECK(retry(value) == "cookie:session");
    CHECK(retry("session=new; messages=x") == "cookie:messages");
}

TEST_CASE("a long cookie matches the long value that replaced it") {
    const auto renewed = "session=" + std::string(32, 'b');
    CHECK(difference(cookies("session=" + std::string(32, 'a')), cookies(renewed), CredentialSet::all, {},
                     {{"Set-Cookie", renewed}})
              .empty());
}

TEST_CASE("a cookie that the response deleted matches only with its original value") {
    const std::string deletion =
        GENERATE("=; Path=/", R"(="")", "=deleted; Max-Age=0", "=deleted; max-age=-1",
                 "=deleted; expires=Thu, 01-Jan-1970 00:00:01 GMT", "=deleted; Expires=Sat, 01-Jan-22 00:00:01 GMT");
    const auto retry = [&](std::string_view value) {
        return difference(cookies("session=a; messages=m"), cookies(value), CredentialSet::all, {},
                          {{"Set-Cookie", "messages" + deletion}});
    };
    CHECK(retry("session=a; messages=m").empty());
    for (const auto* value :
         {"session=a", "session=a; messages=", R"(session=a; messages="")", "session=a; messages=deleted"})
        CHECK(retry(value) == "cookie:messages");
}

TEST_CASE("cookies that a logout sets for every caller do not grant a replay") {
    const std::string secret(32, 's');
    const auto matches = [&](const std::string& first, const std::string& retry) {
        return difference(cookies(first), cookies(retry), CredentialSet::all, {},
                          {{"Set-Cookie", "shop=; Max-Age=0"},
                           {"Set-Cookie", "authenticated=0"},
                           {"Set-Cookie", "jwt=loggedout"}})
            .empty();
    };
    CHECK_FALSE(matches("shop=a", "authenticated=0"));
    for (const auto* flag : {"authenticated=0", "authenticated=1"})
        CHECK_FALSE(matches("authenticated=1; shop=" + secret, flag));
    CHECK_FALSE(matches("jwt=" + secret, "jwt=loggedout"));
    CHECK(matches("jwt=" + secret, "jwt=" + secret));
    CHECK_FALSE(matches("jwt=" + secret + "; sid=" + secret, "jwt=loggedout; sid=" + secret));
}

TEST_CASE("with a guessable key, a signed URL is a credential if the fingerprint omits the query") {
    Policy policy;
    policy.fingerprint.off = true;
    for (const std::string name : {"X-Amz-Signature", "X-Amz-Credential", "sig", "auth", "jwt", "user_id"}) {
        const auto first = post({}, "/?" + name + "=a");
        const auto other = post({}, "/?" + name + "=b");
        CHECK(difference(first, other, CredentialSet::all, policy) == "query:" + name);
        CHECK(same(first, other, policy));
        CHECK(difference(first, other, CredentialSet::all).empty());
    }
    CHECK(difference(post({}, "/?t=1"), post({}, "/?t=2"), CredentialSet::all, policy).empty());
}

TEST_CASE("a record has a bounded size, compares every value and names none of them") {
    std::string many;
    for (int i = 0; i < 5000; ++i) many += "c" + std::to_string(i) + std::string(i % 100, 'x') + "=1; ";
    CHECK(bind_credentials({{}, cookies(many)}, CredentialSet::all).size() <= 6 * 1024);
    CHECK(difference(cookies(many + "z=1"), cookies("z=1;" + many), CredentialSet::all).empty());
    CHECK(difference(cookies(many + "z=1"), cookies(many + "z=2"), CredentialSet::all) == "cookie:*");
    CHECK(difference(cookies("c2VjcmV0IHRva2VuIHZhbHVl="), cookies(""), CredentialSet::all) == "cookie:*");
    CHECK(difference(cookies("a\x1b[0m=1"), cookies(""), CredentialSet::all) == "cookie:a?[0m");
}

TEST_CASE("an addition to credentials.ignore applies to earlier records") {
    Policy policy;
    const auto record = record_of({policy, header("X-Screen", "1"), "k"}, CredentialSet::all);
    policy.credentials.ignore = {{CredentialKind::header, "X-Screen"}};
    CHECK_FALSE(differing_credential({policy, header("X-Screen", "2"), "k"}, record, now));
}

TEST_CASE("a key is random if it is a version 4 or 7 UUID or a ULID that the request does not repeat") {
    const auto classify = [](const std::string& key, std::string target = "/", std::string_view body = "") {
        return classify_key({}, key, post({{"Idempotency-Key", key}}, std::move(target)), body);
    };
    const std::string id(uuid);
    // The version 7 and version 1 UUIDs are the examples of RFC 9562, appendix A.
    for (const auto& key :
         std::vector<std::string>{id, "stripe-node-retry-" + id, "auto_" + id, "017F22E2-79B0-7CC3-98C4-DC0C0C07398F",
                                  "01ARZ3NDEKTSV4RRFFQ69G5FAV"})
        CHECK(classify(key) == KeyClass::random);
    for (const auto& key :
         std::vector<std::string>{"order-1", "C232AB00-9414-11EC-B3C8-9F6BDECED846", id + "-1",
                                  "00000000-0000-4000-8000-000000000001", "01234567890123456789012345"})
        CHECK(classify(key) == KeyClass::guessable);
    CHECK(classify("auto_" + id, "/orders/" + id) == KeyClass::exposed);
    CHECK(classify(id, "/?order=8E03978E40D543E8BC936894A57F932%34") == KeyClass::exposed);
    CHECK(classify(id, "/", "order=" + id) == KeyClass::exposed);
    CHECK(classify(id, "/", std::string(2U << 20, ' ')) == KeyClass::unsearched);
    const auto rule = preset("aws-client-token")->key;
    CHECK(classify_key(rule, id, post({}), "ClientToken=" + id) == KeyClass::random);
    CHECK(classify_key(rule, id, post({}), "ClientToken=" + id + "&Name=" + id) == KeyClass::exposed);
}

TEST_CASE("only the AWS preset accepts another signature, for the same access key and a random key") {
    const auto signed_by = [](const std::string& access_key, const std::string& signature) {
        return header("Authorization", "AWS4-HMAC-SHA256 Credential=" + access_key + "/1/a, Signature=" + signature);
    };
    const auto aws = *preset("aws-client-token");
    CHECK(same(signed_by("A", "1"), signed_by("A", "2"), aws));
    CHECK_FALSE(same(signed_by("A", "1"), signed_by("B", "1"), aws));
    CHECK_FALSE(same(signed_by("A", "1"), signed_by("A", "2")));
    CHECK_FALSE(difference(signed_by("A", "1"), signed_by("A", "2"), CredentialSet::all, aws).empty());
    CHECK_FALSE(same(header("Authorization", jwt(R"({"sub":"a"})")),
                     header("Authorization", jwt(R"({"sub":"a","x":1})")), aws));
}

TEST_CASE("API keys in the query and client certificates are credentials") {
    CHECK_FALSE(same(post({}, "/?api%5Fkey=a"), post({}, "/?api%5Fkey=b")));
    CHECK(same(post({}, "/?api_key=a&t=1"), post({}, "/?t=2&api_key=%61")));
    const auto padded = "/?" + std::string(20'000, '&');
    CHECK_FALSE(same(post({}, padded + "key=a"), post({}, padded + "key=b")));
    const auto bound_to = [](std::string_view certificate) {
        return bind_credentials({{}, post({}), "k", certificate}, CredentialSet::recognized);
    };
    CHECK(bound_to("uri:a") != bound_to("uri:b"));
}

TEST_CASE("credentials.include overrides credentials.ignore, which cannot exempt the token of a caller") {
    Policy policy;
    policy.credentials.ignore = {{CredentialPart::Kind::header, "*"}};
    policy.credentials.include = {{CredentialPart::Kind::header, "X-Pin*"}};
    CHECK(is_bound("X-Pin-Code", policy));
    CHECK_FALSE(is_bound("Authorization", policy));
    policy.scope = {{Kind::caller, "", false}};
    CHECK(is_bound("Authorization", policy));
}

TEST_CASE("a verified identity limits the comparison to tenant headers and the token of a caller") {
    const boost::json::object claims{{"iss", "i"}, {"sub", "a"}};
    const auto compares = [&](std::string_view name, std::vector<ScopePart> parts) {
        Policy policy;
        policy.scope = std::move(parts);
        const auto scope = read_scope(policy.scope, {"r", header("Authorization", "t"), "", "uri:a", &claims});
        const auto set = credential_set(policy, *scope, KeyClass::guessable);
        return !difference(header(name, "a"), header(name, "b"), set, policy).empty();
    };
    CHECK_FALSE(compares("Authorization", {{Kind::jwt, "sub", false}}));
    CHECK_FALSE(compares("X-Other", {{Kind::client_cert, "", false}}));
    for (const auto* name : {"X-Tenant-Id", "X-Tenant-Key", "OpenAI-Organization", "Impersonate-User", "X-Scope-OrgID"})
        CHECK(compares(name, {{Kind::jwt, "sub", false}}));
    CHECK(compares("X-Other", {{Kind::jwt, "iss", false}, {Kind::jwt, "missing", true}, {Kind::auth, "X-User", true}}));
    CHECK(compares("Authorization", {{Kind::client_cert, "", false}, {Kind::caller, "", false}}));
}

TEST_CASE("the event presets compare neither tokens, tenant headers nor unknown headers") {
    const auto policy = *preset(GENERATE("webhook", "cloudevents"));
    const auto set = credential_set(policy, {}, KeyClass::guessable);
    for (const auto* name : {"Authorization", "X-Tenant-Id", "X-Delivery-Number"})
        CHECK(difference(header(name, "a"), header(name, "b"), set, policy).empty());
}

TEST_CASE("a credential mismatch is rejected in every state of an unexpired record") {
    const auto session = cookies("s=a");
    CHECK(bind_credentials({{}, session, "k"}, CredentialSet::all) !=
          bind_credentials({{}, session, "l"}, CredentialSet::all));
    Record record;
    CHECK(differing_credential({{}, post({}), "k"}, record, now));
    for (const auto state : {State::in_flight, State::unknown, State::completed, State::not_replayable}) {
        record.state = state;
        const auto match =
            match_record({record.id, {{}, post({}), "k"}, {}, true, now}, std::make_shared<Record>(record), {});
        CHECK(std::get<Mismatch>(match).kind == ProblemKind::credentials_mismatch);
    }
}

TEST_CASE("the caller excludes the parts of Authorization that change between retries") {
    for (const std::string scheme : {"Bearer ", "bearer  ", "DPoP ", ""})
        CHECK(claimed_caller(scheme + jwt(R"({"iss":"i","sub":"a","exp":1})")) == "jwt:i#a");
    CHECK(claimed_caller(jwt(R"({"sub":7})")) == "jwt:#7");
    CHECK(claimed_caller(jwt(R"({"iss":"i","user_id":7})")) == "jwt:i#");
    CHECK(claimed_caller("Bearer eyJhbGciOiJkaXIifQ..aXY.Y2lwaGVy.dGFn") == "jwt:#");
    CHECK(claimed_caller("AWS4-HMAC-SHA256 Credential=AKID/20260101/eu/s3/aws4_request, Signature=1") ==
          "aws4-hmac-sha256:AKID");
    CHECK(claimed_caller(R"(Digest nonce="1", username="a")") == "digest:a");
    CHECK(claimed_caller("SharedKey account:c2lnbmF0dXJl==") == "sharedkey:account");
    CHECK(claimed_caller("AWS AKID:c2ln=") == "aws:AKID");
    CHECK(claimed_caller("hmac app:c2ln:nonce:1700000000") == "hmac:app");
    CHECK(claimed_caller("EG1-HMAC-SHA256 client_token=a;nonce=1;signature=b") == "eg1-hmac-sha256:");
    CHECK(claimed_caller("Custom ts=1, sig=2") == "custom:");
    for (const auto* value : {"q-ak=a&q-signature=1", "KeyId=a,Signature=1", "V2-HMAC-SHA256, Signature: 1",
                              "type=master&sig=1", "type%3Dmaster%26sig%3D1"})
        CHECK(claimed_caller(value) == "signed:");
    for (const std::string value : {"Bearer sk_1", "Bearer SG.a.b", "Basic YTpiYw==", "Token token=a",
                                    "jwt:https://a.b.c#d", "Bearer 1:a", "ApiKey abc==", "hmac:app", "signed:", ""})
        CHECK(claimed_caller(value) == value);
    // The scheme is case-insensitive (RFC 9110, section 11.1).
    CHECK(claimed_caller("bearer  sk_1") == "Bearer sk_1");
    CHECK(claimed_caller("BASIC YTpiYw==") == "Basic YTpiYw==");
}

TEST_CASE("a credential is bound at any position among thousands of values, and the binding stays small") {
    const Policy policy;
    const auto request = [](CredentialKind kind, int position, const std::string& secret) {
        auto head = post({}, "/?");
        std::string cookie;
        for (int i = 0; i < 3000; ++i) {
            const auto name = i == position ? "token" : "n" + std::to_string(i);
            const auto value = i == position ? secret : "1";
            if (kind == CredentialKind::header) head.fields.add(name, value);
            if (kind == CredentialKind::cookie) cookie += name + "=" + value + ";";
            if (kind == CredentialKind::query) head.target += name + "=" + value + "&";
        }
        head.fields.add("Cookie", cookie);
        return head;
    };
    const auto kind = GENERATE(CredentialKind::header, CredentialKind::cookie, CredentialKind::query);
    const auto set = GENERATE(CredentialSet::recognized, CredentialSet::all);
    const int position = GENERATE(0, 999, 1000, 2999);
    const auto first = request(kind, position, "a");
    CHECK(difference(first, first, set).empty());
    CHECK_FALSE(difference(first, request(kind, position, "b"), set).empty());
    const auto record = record_of({policy, first, uuid}, set);
    CHECK(record.fingerprint.credentials.size() < 2048);
    const auto anonymous = post({});
    CHECK(differing_credential({policy, anonymous, uuid}, record, now).has_value());
}

TEST_CASE("the instances of a workload are one caller, although each has its own certificate") {
    const auto certificate = [](std::string_view value) { return header("X-Forwarded-Client-Cert", value); };
    const auto first = certificate("Hash=1;URI=spiffe://mesh/a");
    CHECK(same(first, certificate("Hash=2;URI=spiffe://mesh/a")));
    CHECK_FALSE(same(first, certificate("Hash=1;URI=spiffe://mesh/b")));
    // A backslash escapes the next character only inside quotes.
    for (const std::string subject : {R"(Subject="a\",b";)", R"(Subject=a\;)"})
        CHECK(same(certificate(subject + "Hash=1;URI=spiffe://mesh/a"),
                   certificate(subject + "Hash=2;URI=spiffe://mesh/a")));
    CHECK_FALSE(same(first, post({})));
    CHECK_FALSE(same(post({}), first));
    CHECK_FALSE(same(certificate("Hash=1;URI=https://a"), certificate("Hash=2;URI=https://a")));
}

TEST_CASE("an operation ID is the same for a retry and depends on all that a replay compares") {
    const Policy policy;
    const auto id_of = [&](const RecordId& id, const char* target, const char* token) {
        const auto head = post({{"Authorization", token}}, target);
        auto stored = fingerprint(policy.fingerprint, head, {});
        stored.credentials = bind_credentials({policy, head, uuid}, CredentialSet::recognized);
        add_operation_id(id, stored);
        return operation_id(stored);
    };
    const auto first = id_of({1}, "/a", "Bearer a");
    CHECK(first.size() == 32);
    CHECK(first.find_first_not_of("0123456789abcdef") == std::string::npos);
    CHECK(first == id_of({1}, "/a", "Bearer a"));
    CHECK(first != id_of({2}, "/a", "Bearer a"));
    CHECK(first != id_of({1}, "/b", "Bearer a"));
    CHECK(first != id_of({1}, "/a", "Bearer b"));
}

TEST_CASE("a client cannot supply an operation ID, and the ID does not affect who may use the record") {
    const Policy policy;
    const auto head = post({{"Idempotency-Operation", "a"}, {"Cookie", "session=a"}});
    auto record = record_of({policy, head, uuid}, CredentialSet::all);
    CHECK(operation_id(record.fingerprint).empty());
    const auto binding = record.fingerprint.credentials;
    add_operation_id(record.id, record.fingerprint);
    CHECK(record.fingerprint.operation.has_value());
    CHECK(record.fingerprint.credentials == binding);
    CHECK_FALSE(differing_credential({policy, head, uuid}, record, now));
    CHECK(differing_credential({policy, post({}), uuid}, record, now));
}

TEST_CASE("a retry resolves an unfinished record with an operation ID") {
    auto record = record_of({Policy(), post({}), uuid}, CredentialSet::all);
    record.state = GENERATE(State::in_flight, State::unknown);
    CHECK_FALSE(is_resolved_by_retry(record));
    add_operation_id(record.id, record.fingerprint);
    CHECK(is_resolved_by_retry(record));
    record.state = State::completed;
    CHECK_FALSE(is_resolved_by_retry(record));
}

TEST_CASE("adding a header to the fingerprint does not give its sender the earlier records of other callers") {
    Policy changed;
    changed.fingerprint.include.push_back({FingerprintPart::Kind::header, "X-Plan"});
    const auto other = header("X-Plan", "b");
    const auto earlier = record_of({Policy(), post({}), uuid}, CredentialSet::all);
    const auto later = record_of({changed, other, uuid}, CredentialSet::all);
    REQUIRE(later.fingerprint.credentials == earlier.fingerprint.credentials);
    CHECK(differing_credential({changed, other, uuid}, earlier, now));
    const auto match = match_other_record({{}, {changed, other, uuid}, later.fingerprint, true, now},
                                          std::make_shared<Record>(earlier));
    CHECK(std::get<Mismatch>(match).kind == ProblemKind::credentials_mismatch);
    CHECK_FALSE(has_same_caller(uuid, earlier, later, now));
}

TEST_CASE("two records have the same caller if they differ only in a cookie that the first response set") {
    const Policy policy;
    const auto earlier =
        record_of({policy, cookies("session=a"), uuid}, CredentialSet::all, {{"Set-Cookie", "session=b"}});
    const auto has_caller = [&](std::string_view value) {
        return has_same_caller(uuid, earlier, record_of({policy, cookies(value), uuid}, CredentialSet::all), now);
    };
    CHECK(has_caller("session=a"));
    CHECK(has_caller("session=b"));
    CHECK_FALSE(has_caller("session=c"));
    CHECK_FALSE(has_caller("session=a; user=b"));
    CHECK_FALSE(has_caller(""));
}

TEST_CASE("two records do not have the same caller if they compare different values") {
    const Policy policy;
    const auto record = [&](char value, CredentialSet set = CredentialSet::all) {
        // The name is too long to be stored.
        return record_of({policy, cookies(std::string(100, 'n') + "=" + value), uuid}, set);
    };
    CHECK_FALSE(has_same_caller(uuid, record('a'), record('a', CredentialSet::recognized), now));
    const auto supplemented = record('a', CredentialSet::recognized);
    CHECK(has_same_caller(uuid, supplemented, supplemented, now));
    CHECK_FALSE(has_same_caller(uuid, supplemented, record('b', CredentialSet::recognized), now));
}

TEST_CASE("a record with a corrupt binding belongs to no caller") {
    const Policy policy;
    const auto head = header("Authorization", "Bearer a");
    const auto intact = record_of({policy, head, uuid}, CredentialSet::all);
    const auto& bytes = intact.fingerprint.credentials;
    // The bindings are empty, are truncated, have an unknown set and have an unknown kind of credential.
    for (const auto& binding : {std::string(), bytes.substr(0, 2), bytes.substr(0, bytes.size() - 1),
                                "\x0f" + bytes.substr(1), bytes.substr(0, 1) + "\x0f" + bytes.substr(2)}) {
        auto corrupt = intact;
        corrupt.fingerprint.credentials = binding;
        CHECK(differing_credential({policy, head, uuid}, corrupt, now).has_value());
        CHECK_FALSE(has_same_caller(uuid, corrupt, intact, now));
        CHECK_FALSE(has_same_caller(uuid, intact, corrupt, now));
    }
}

TEST_CASE("the record of a random key is selected without an unverified caller") {
    Policy policy;
    policy.scope = {{Kind::route, ""}, {Kind::caller, "", true}, {Kind::jwt, "sub", true}};
    std::vector<ScopeValue> scope{{"route", "r"}, {"caller", "a"}, {"jwt:sub", std::nullopt}};
    const std::vector<ScopeValue> shared{{"route", "r"}, {"caller", std::nullopt}, {"jwt:sub", std::nullopt}};
    std::string_view key = uuid;
    CHECK(possible_record_ids(policy, scope, key) ==
          std::vector{make_record_id(scope, key), make_record_id(shared, key)});

    SECTION("the key is guessable") { key = "order-1"; }
    SECTION("the caller is anonymous") { scope[1].value.reset(); }
    SECTION("the caller is verified") { scope[2].value = "alice"; }
    SECTION("the route receives events") { policy.credentials = preset("webhook")->credentials; }
    SECTION("the scope has no caller") {
        policy.scope.resize(1);
        scope.resize(1);
    }
    CHECK(possible_record_ids(policy, scope, key) == std::vector<RecordId>{make_record_id(scope, key)});
}

TEST_CASE("the owner of a record is the scope that created it, even if the record is shared") {
    const std::vector<ScopeValue> scope{{"caller", "a"}};
    auto record = record_of({Policy(), post({}), uuid}, CredentialSet::recognized);
    record.id = make_record_id(scope, uuid);
    CHECK(record_owner(record) == scope_prefix(scope));
    record.id = make_record_id({{"caller", std::nullopt}}, uuid);
    CHECK(record_owner(record) != scope_prefix(scope));
    record.fingerprint.credentials =
        bind_credentials({{}, post({}), uuid}, CredentialSet::recognized, scope_prefix(scope));
    CHECK(record_owner(record) == scope_prefix(scope));
}

TEST_CASE("the host in Forwarded is a credential, and the client address is not") {
    CHECK_FALSE(same(header("Forwarded", "host=a;host=c"), header("Forwarded", "host=b;host=c")));
    const auto first = header("Forwarded", "for=192.0.2.1;host=a.example");
    CHECK(same(first, header("Forwarded", "for=192.0.2.2;host=a.example")));
    CHECK_FALSE(same(first, header("Forwarded", "for=192.0.2.1;host=b.example")));
    CHECK_FALSE(same(first, header("Forwarded", "for=192.0.2.1")));
}

TEST_CASE("an entry of credentials.ignore is reported only if it changes no comparison") {
    struct Row {
        Kind scope;
        const char* name;
        std::string_view reason;  // A part of the message, or empty if the entry has an effect.
    };
    const Row rows[] = {
        {Kind::route, "Authorization", ""},
        {Kind::route, "X-Vendor-*", ""},
        {Kind::client_cert, "X-Tenant-Id", ""},
        {Kind::caller, "Authorization", "scope has caller"},
        {Kind::route, "X-Included", "credentials.include"},
        {Kind::route, "X-Earlier-Token", "earlier entry"},
        {Kind::route, "X-Request-Id", ""},
        {Kind::client_cert, "X-Api-Key", "does not compare"},
    };
    for (const auto& row : rows) {
        Policy policy;
        policy.scope = {{row.scope, ""}};
        policy.credentials.include = {{CredentialKind::header, "X-Included"}};
        policy.credentials.ignore = {{CredentialKind::header, "X-Earlier-*"}, {CredentialKind::header, row.name}};
        const auto reason = why_ignore_has_no_effect(policy, 1).value_or("");
        CAPTURE(row.scope, row.name, reason);
        CHECK(reason.empty() == row.reason.empty());
        CHECK(reason.find(row.reason) != reason.npos);
    }
}

TEST_CASE("ignoring Authorization has an effect on the report even if the scope has caller") {
    Policy policy;
    policy.scope = {{Kind::caller, ""}};
    policy.credentials.ignore = {{CredentialKind::header, "Authorization"}};
    policy.mode = Mode::off;
    CHECK_FALSE(why_ignore_has_no_effect(policy, 0));
}

}  // namespace
}  // namespace oncegate::core::credentials_test
