// Tests fingerprints that parse the body as JSON or as a form.

#include <set>

#include "core/key/fingerprint.hpp"
#include "core/record/record.hpp"
#include "support/catch.hpp"

namespace key_fingerprint_body_test {

using namespace oncegate::base;
using namespace oncegate::core;
using namespace oncegate::http;

namespace {

using Kind = FingerprintPart::Kind;

Digest hash(std::string_view bytes) {
    Sha256 sha;
    sha.update(bytes);
    return sha.finish();
}

RequestHead post(const std::string& content_type = "application/json") {
    RequestHead head;
    head.method = "POST";
    head.target = "/v1/payments";
    head.fields = Fields{{"Content-Type", content_type}};
    return head;
}

FingerprintRule body_rule(BodyComparison body, std::vector<std::string> ignore = {}) {
    FingerprintRule rule;
    rule.body = body;
    rule.ignore = std::move(ignore);
    return rule;
}

FingerprintRule pointer_rule(const std::vector<std::string>& pointers) {
    FingerprintRule rule;
    rule.include.clear();
    for (const auto& pointer : pointers) rule.include.push_back({Kind::json, pointer, false});
    return rule;
}

Fingerprint compute(const FingerprintRule& rule, std::string_view body, const RequestHead& head = post()) {
    auto result = fingerprint(rule, head, BodyView{hash(body), body});
    // The proxy omits the digest of a short body.
    if (body.size() <= 8U << 10) CHECK(fingerprint(rule, head, BodyView{std::nullopt, body}) == result);
    return result;
}

/// Returns the fingerprint that a new record has under the default settings.
Fingerprint by_default(std::string_view body, const std::string& content_type = "application/json") {
    const auto head = post(content_type);
    return compute(rule_for_body({}, head.fields, body).value_or(FingerprintRule()), body, head);
}

std::string multipart(const std::string& boundary, const std::string& amount) {
    return "--" + boundary + "\r\nContent-Disposition: form-data; name=\"amount\"\r\n\r\n" + amount + "\r\n--" +
           boundary + "--\r\n";
}

}  // namespace

TEST_CASE("by default, JSON media types are compared as JSON under their own spec") {
    for (const auto* type :
         {"application/json", "Application/JSON; charset=\"UTF-8\"", "application/merge-patch+json; v=2"}) {
        const auto first = by_default(R"({"a":1,"b":"/"})", type);
        CHECK(first.spec == "2 auto-json method host path query header:content-type operation body");
        CHECK(first == by_default(R"({ "b": "\/", "a": 1 })", type));
        CHECK(first == compute(parse_fingerprint_spec(first.spec).value(), R"({"b":"/","a":1})", post(type)));
    }
}

TEST_CASE("by default, JSON bodies that parsers can read differently are different") {
    std::set<Digest> digests;
    for (const auto* body : {"[1]",
                             "[1.0]",
                             "[1.00]",
                             "[1e0]",
                             R"(["1"])",
                             "[0]",
                             "[-0]",
                             "[9007199254740992]",
                             "[9007199254740993]",
                             "[1,2]",
                             "[2,1]",
                             "[12]",
                             "[1,]",
                             "[1, ]",
                             "[1] [2]",
                             "\xEF\xBB\xBF[1]",
                             "{}",
                             R"({"a":null})",
                             R"({"a":1})",
                             R"({"a":2})",
                             R"({"a":1,"a":2})",
                             R"({"a":2,"a":1})",
                             "[\"\\ud800\"]",
                             "[\"\\ufffd\"]",
                             "[\"\xFF\"]"}) {
        CAPTURE(body);
        CHECK(digests.insert(by_default(body).digest).second);
    }
}

TEST_CASE("JSON detection leaves other types, charsets, sizes and settings unchanged") {
    for (const auto* type : {"", "text/plain", "application/x-ndjson", "application/json-seq", "application/grpc+json",
                             "application/json; charset=iso-8859-1", "text/plain; a=b+json"}) {
        CHECK_FALSE(rule_for_body({}, post(type).fields, "{}").has_value());
    }
    const auto fields = post().fields;
    CHECK(rule_for_body({}, fields, std::string(8192, '1')).has_value());
    CHECK_FALSE(rule_for_body({}, fields, std::string(8193, '1')).has_value());
    CHECK_FALSE(rule_for_body({}, fields, "").has_value());
    for (const auto& rule : {body_rule(BodyComparison::bytes), body_rule(BodyComparison::json), pointer_rule({"/a"})})
        CHECK_FALSE(rule_for_body(rule, fields, "{}").has_value());
}

TEST_CASE("JSON comparison ignores member order, whitespace and number notation") {
    const auto rule = body_rule(BodyComparison::json);
    const auto original = compute(rule, R"({"a":1,"b":2})");
    CHECK(compute(rule, R"({ "b":2, "a":1.0 })") == original);
    const auto other = compute(rule, R"({"a":1,"b":3})");
    CHECK(other.digest != original.digest);
    CHECK(differing_part(original, other) == "body");
    CHECK(compute(rule, R"({"id":9007199254740993})").digest != compute(rule, R"({"id":9007199254740992})").digest);
}

TEST_CASE("byte comparison is sensitive to JSON whitespace") {
    const FingerprintRule rule;
    CHECK(differing_part(compute(rule, R"({"a":1})"), compute(rule, R"({"a": 1})")) == "body");
}

TEST_CASE("JSON comparison falls back to bytes if the body cannot be parsed") {
    const auto rule = body_rule(BodyComparison::json);
    for (const std::string body :
         {"", "{", "{\"a\":1,\"a\":1}", "\xEF\xBB\xBF{}", "\"\\ud83d\"", "NaN", "\"\xE9\"", "a=b"}) {
        CAPTURE(body);
        CHECK(compute(rule, body) == compute(rule, body));
        CHECK(differing_part(compute(rule, body), compute(rule, body + " ")) == "body");
    }
    const std::string deep(200, '[');
    const std::string closed(200, ']');
    CHECK(compute(rule, deep + closed).digest != compute(rule, deep + " " + closed).digest);
    const std::string large = "\"" + std::string(1U << 20, 'x') + "\"";
    CHECK(compute(rule, large) == compute(rule, large));
    CHECK(compute(rule, large).digest != compute(rule, large + " ").digest);
}

TEST_CASE("ignored JSON pointers are excluded from the fingerprint") {
    const auto rule = body_rule(BodyComparison::json, {"/metadata/sent_at"});
    const auto original = compute(rule, R"({"amount":5,"metadata":{"sent_at":"10:00"}})");
    CHECK(compute(rule, R"({"amount":5.0,"metadata":{"sent_at":"10:07"}})") == original);
    CHECK(compute(rule, R"({"metadata":{},"amount":5})") == original);
    CHECK(differing_part(original, compute(rule, R"({"amount":6,"metadata":{}})")) == "body");
    // `spec` records the settings that a fingerprint was computed with, so it must reflect the ignored members.
    CHECK(original.spec != compute(body_rule(BodyComparison::json), "{}").spec);
}

TEST_CASE("a fingerprint that includes json:/POINTER compares only the selected JSON members") {
    const auto rule = pointer_rule({"/amount", "/to/iban"});
    const auto original = compute(rule, R"({"amount":5,"to":{"iban":"DE1","name":"A"},"note":"x"})");
    CHECK(compute(rule, R"({"to":{"name":"B","iban":"DE1"},"amount":5.00})") == original);
    const auto other = compute(rule, R"({"amount":6,"to":{"iban":"DE1"}})");
    CHECK(differing_part(original, other) == "body");
    CHECK(other.parts[1] == original.parts[1]);
    CHECK(compute(rule, R"({"amount":5,"to":{"iban":"DE2"}})").digest != original.digest);
}

TEST_CASE("an absent member, null and invalid JSON have different fingerprints") {
    const auto rule = pointer_rule({"/amount"});
    const std::vector<std::string> bodies{
        R"({})", R"({"amount":null})", R"({"amount":0})", R"({"amount":""})", "not json", "not json either", ""};
    std::set<Digest> seen;
    for (const auto& body : bodies) {
        CAPTURE(body);
        CHECK(seen.insert(compute(rule, body).digest).second);
        CHECK(compute(rule, body) == compute(rule, body));
    }
    CHECK(compute(rule, R"({"other":1})") == compute(rule, R"({})"));
    CHECK(compute(rule, R"([1])") == compute(rule, R"({})"));
}

TEST_CASE("fingerprint.ignore also applies inside members selected with json:/POINTER") {
    auto rule = pointer_rule({"/order"});
    rule.body = BodyComparison::json;
    rule.ignore = {"/order/sent_at"};
    CHECK(compute(rule, R"({"order":{"id":1,"sent_at":2}})") == compute(rule, R"({"order":{"sent_at":3,"id":1}})"));
    CHECK(compute(rule, R"({"order":{"id":1}})").digest != compute(rule, R"({"order":{"id":2}})").digest);
}

TEST_CASE("form comparison ignores the multipart boundary and URL encoding") {
    const auto rule = body_rule(BodyComparison::automatic);
    const auto original = compute(rule, multipart("one", "5"), post("multipart/form-data; boundary=one"));
    CHECK(compute(rule, multipart("two", "5"), post("multipart/form-data; boundary=two")) == original);
    const auto other = compute(rule, multipart("two", "6"), post("multipart/form-data; boundary=two"));
    CHECK(differing_part(original, other) == "body");

    const auto pairs = post("application/x-www-form-urlencoded");
    CHECK(compute(rule, "a=b%20c", pairs) == compute(rule, "a=b+c", pairs));
    CHECK(compute(rule, "a=b", pairs).digest != compute(rule, "a=c", pairs).digest);
    CHECK(differing_part(compute(rule, "a=b", pairs), compute(rule, "a=b", post("text/plain"))) == "header");
}

TEST_CASE("the boundary is significant if a multipart body is compared as bytes") {
    for (const auto comparison : {BodyComparison::automatic, BodyComparison::bytes, BodyComparison::json}) {
        const auto rule = body_rule(comparison);
        CHECK(differing_part(compute(rule, "x", post("multipart/form-data; boundary=one")),
                             compute(rule, "x", post("multipart/form-data; boundary=two"))) == "body");
    }
}

TEST_CASE("form comparison falls back to bytes if the body is not a valid form") {
    const auto rule = body_rule(BodyComparison::automatic);
    CHECK(compute(rule, "{}") == compute(rule, "{}"));
    CHECK(differing_part(compute(rule, "{}"), compute(rule, "{ }")) == "body");
    const auto broken = post("multipart/form-data; boundary=one");
    CHECK(differing_part(compute(rule, "--one\r\nbroken", broken), compute(rule, "--one\r\nbroken ", broken)) ==
          "body");
}

TEST_CASE("the full request body is needed only for fingerprint rules that parse it") {
    CHECK_FALSE(reads_body(FingerprintRule{}, post().fields));
    CHECK(reads_body(body_rule(BodyComparison::json), post().fields));
    CHECK(reads_body(body_rule(BodyComparison::automatic), post("multipart/form-data").fields));
    CHECK(reads_body(pointer_rule({"/a"}), post().fields));
    auto rule = body_rule(BodyComparison::json);
    rule.off = true;
    CHECK_FALSE(reads_body(rule, post().fields));
    rule = body_rule(BodyComparison::json);
    rule.include = {{Kind::method, {}, false}};
    CHECK_FALSE(reads_body(rule, post().fields));

    // Unless rule_for_body() detects JSON, fingerprint() needs only the body's hash, not the body.
    const FingerprintRule bytes;
    CHECK(fingerprint(bytes, post(), BodyView{hash("x"), {}}) == compute(bytes, "x"));
}

TEST_CASE("fingerprint specs with JSON, form and pointer settings are unchanged by encoding and decoding") {
    auto rule = body_rule(BodyComparison::json, {"/metadata/sent_at", "/a b/100%/~0~1", "/\xC3\xA9\n\t", "/", "/%20"});
    rule.include = {{Kind::method, {}, false}, {Kind::json, "/to/iban", false}, {Kind::json, "/x y", false}};
    const auto spec = fingerprint_spec(rule);
    CHECK(spec ==
          "2 json method json:/to/iban json:/x%20y ignore:/metadata/sent_at ignore:/a%20b/100%25/~0~1 "
          "ignore:/%C3%A9%0A%09 ignore:/ ignore:/%2520");
    const auto parsed = parse_fingerprint_spec(spec);
    REQUIRE(parsed);
    CHECK(parsed->body == BodyComparison::json);
    CHECK(parsed->include == rule.include);
    CHECK(parsed->ignore == rule.ignore);
    CHECK(fingerprint_spec(*parsed) == spec);

    const auto form = parse_fingerprint_spec(fingerprint_spec(body_rule(BodyComparison::automatic)));
    REQUIRE(form);
    CHECK(fingerprint_spec(*form) == "2 auto method host path query header:content-type operation body");
    CHECK(form->body == BodyComparison::automatic);
}

TEST_CASE("the JSON fingerprint settings stored with a record reproduce its fingerprint") {
    const auto recorded = compute(body_rule(BodyComparison::json, {"/t"}), R"({"a":1,"t":1})");
    const auto rule = parse_fingerprint_spec(recorded.spec);
    REQUIRE(rule);
    CHECK(reads_body(*rule, post().fields));
    CHECK(compute(*rule, R"({ "t":2, "a":1.0 })") == recorded);
    CHECK(differing_part(recorded, compute(*rule, R"({"a":2})")) == "body");
}

TEST_CASE("the byte fingerprint format is stable across versions") {
    // Existing records contain SHA-256 over the length-prefixed spec and the hashes of the parts.
    FingerprintRule rule;
    rule.include = {{Kind::body, {}, false}};
    rule.body = BodyComparison::bytes;
    Sha256 part;  // a label, the content coding, the multipart boundary and the hash of the bytes
    for (const auto* text : {"unparsed", "", ""}) part.update_prefixed(text);
    part.update(hash("body"));
    Sha256 expected;
    expected.update_prefixed("2 bytes body");
    expected.update(part.finish());
    const auto actual = compute(rule, "body");
    CHECK(actual.spec == "2 bytes body");
    CHECK(actual.digest == expected.finish());
}

TEST_CASE("a fingerprint mismatch reports which part of the request differs but not its value") {
    const auto rule = body_rule(BodyComparison::json);
    const auto original = compute(rule, R"({"card":"4242"})");
    for (const std::string body : {R"({"card":"4000"})", "4000", ""}) {
        CHECK(differing_part(original, compute(rule, body)) == "body");
    }
    CHECK(differing_part(original, compute(body_rule(BodyComparison::automatic), "x")).empty());
}

}  // namespace key_fingerprint_body_test
