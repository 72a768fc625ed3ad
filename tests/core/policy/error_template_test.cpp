// Tests the expansion, escaping and validation of error templates.

#include "core/policy/error_template.hpp"

#include <boost/json.hpp>

#include "support/catch.hpp"

namespace policy_error_template_test {

using namespace oncegate::core;
using namespace oncegate::http;
namespace json = boost::json;

namespace {

constexpr std::string_view page = "https://api.example.com/.well-known/idempotency";

ProblemResponse render_template(std::string content_type, std::string body, std::string detail = {}) {
    Problem problem;
    problem.kind = ProblemKind::key_reused;
    problem.detail = std::move(detail);
    problem.status = 409;
    problem.retry_after = std::chrono::seconds(3);
    problem.www_authenticate = "Bearer";
    return render(problem, page, {{ProblemKind::key_reused, ErrorTemplate{std::move(content_type), std::move(body)}}});
}

std::string validation_error(std::string content_type, std::string body) {
    const auto valid = validate_template(ErrorTemplate{std::move(content_type), std::move(body)});
    return valid ? "" : valid.error().message;
}

constexpr std::string_view special_chars = "a \"b\" \\ <c>&'d'\nend";

}  // namespace

TEST_CASE("a template expands the code, detail and status placeholders") {
    const auto response = render_template("text/plain", "{status} {code}: {detail} {} {x y} {", "it differs");
    CHECK(response.body == "409 key-reused: it differs {} {x y} {");
    CHECK(response.status == 409);
    CHECK(response.reason == "Conflict");
}

TEST_CASE("the detail placeholder defaults to the standard explanation") {
    CHECK(render_template("text/plain", "{detail}").body == explanation(ProblemKind::key_reused));
}

TEST_CASE("an error template changes no response header except Content-Type") {
    const auto response = render_template("application/vnd.api+json", "{\"errors\": [{\"code\": \"{code}\"}]}");
    CHECK(response.fields ==
          Fields{{"Content-Type", "application/vnd.api+json"},
                 {"Cache-Control", "no-store"},
                 {"Link", "<https://api.example.com/.well-known/idempotency>; rel=\"describedby\"; type=\"text/html\""},
                 {"Retry-After", "3"},
                 {"WWW-Authenticate", "Bearer"}});
}

TEST_CASE("an error without a custom template is rendered as RFC 9457 problem details") {
    Problem problem;
    problem.kind = ProblemKind::in_flight;
    const ErrorTemplates templates{{ProblemKind::key_reused, ErrorTemplate{"text/plain", "x"}}};
    const auto response = render(problem, page, templates);
    CHECK(response.fields.find("Content-Type") == "application/problem+json");
    CHECK(response.body == render(problem, page).body);
}

TEST_CASE("placeholder values are escaped for JSON") {
    const auto type = GENERATE("application/json", "Application/JSON; charset=utf-8", "text/json",
                               "application/vnd.api+json", "application/problem+json");
    INFO(type);
    const auto body =
        json::parse(render_template(type, "{\"m\": \"{detail}\", \"s\": {status}}", std::string(special_chars)).body);
    CHECK(body.at("m").as_string() == special_chars);
    CHECK(body.at("s").as_int64() == 409);
}

TEST_CASE("placeholder values are escaped for XML and HTML") {
    const auto type = GENERATE("application/xml", "text/xml", "application/soap+xml", "image/svg+xml", "text/html");
    INFO(type);
    CHECK(render_template(type, "<e>{detail}</e>", std::string(special_chars)).body ==
          "<e>a &quot;b&quot; \\ &lt;c&gt;&amp;&#39;d&#39;\nend</e>");
}

TEST_CASE("placeholder values are not escaped for other content types") {
    CHECK(render_template("text/plain", "{detail}", std::string(special_chars)).body == special_chars);
    CHECK(render_template("application/jsonlines", "{detail}", std::string(special_chars)).body == special_chars);
}

TEST_CASE("placeholders are not expanded recursively") {
    CHECK(render_template("text/plain", "{detail}", "{status}").body == "{status}");
}

TEST_CASE("valid error templates pass validation") {
    CHECK(validation_error("application/json", "{\"error\": \"{code}\", \"text\": \"{detail}\", \"status\": {status}}")
              .empty());
    CHECK(validation_error("application/json", "{\"a\":{\"b\":{}}}").empty());
    CHECK(validation_error("text/plain", "{detail}").empty());
    CHECK(validation_error("text/plain", "{ code } {0} {} { {{").empty());
}

TEST_CASE("the error for an unknown placeholder lists the valid ones") {
    const auto error = validation_error("text/plain", "{titel}");
    CHECK(error.find("{titel}") != std::string::npos);
    CHECK(error.find("{detail}") != std::string::npos);
    CHECK(!validation_error("application/json", "{\"a\": \"{message}\"}").empty());
    CHECK(!validation_error("text/plain", "{Code}").empty());
}

TEST_CASE("a JSON error template must expand to valid JSON") {
    CHECK(!validation_error("application/json", "{\"detail\": {detail}}").empty());
    CHECK(!validation_error("application/json", "{\"detail\": \"{detail}\"").empty());
    CHECK(!validation_error("application/vnd.api+json", "{detail}").empty());
    CHECK(!validation_error("application/json", "not JSON").empty());
    CHECK(validation_error("text/plain", "{\"detail\": {detail}").empty());
}

TEST_CASE("an empty error template is rejected") { CHECK(!validation_error("text/plain", "").empty()); }

TEST_CASE("a media type requires a type and a subtype") {
    for (const auto good : {"application/json", "text/html; charset=utf-8", "application/vnd.api+json"}) {
        CHECK(validate_media_type(good).has_value());
    }
    for (const auto bad :
         {"", "json", "application/", "/json", "a b/c", "text/plain\r\nX: y", "text/plain; a=\xC3\xA9"}) {
        CHECK(!validate_media_type(bad).has_value());
    }
}

TEST_CASE("errors that occur before routing cannot have a custom template") {
    for (const auto kind : all_problem_kinds()) {
        const bool before_routing = kind == ProblemKind::no_route || kind == ProblemKind::head_too_large;
        CHECK(has_route(kind) == !before_routing);
    }
}

}  // namespace policy_error_template_test
