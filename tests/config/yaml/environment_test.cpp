#include "config/yaml/parser.hpp"
#include "support/catch.hpp"

namespace yaml_environment_test {

using namespace oncegate::config;

namespace {

std::optional<std::string> variables(const std::string& name) {
    if (name == "HOST") return "db.internal";
    if (name == "EMPTY") return "";
    if (name == "NESTED") return "${HOST}";
    return std::nullopt;
}

std::string expand(const char* text) { return substitute(text, variables).value(); }

std::string expansion_error(const char* text) {
    const auto result = substitute(text, variables);
    return result ? "accepted" : result.error().message;
}

}  // namespace

TEST_CASE("variables are expanded anywhere in a value but not recursively") {
    CHECK(expand("postgresql://u@${HOST}/db") == "postgresql://u@db.internal/db");
    CHECK(expand("${HOST}${HOST}") == "db.internaldb.internal");
    CHECK(expand("${NESTED}") == "${HOST}");
    CHECK(expand("") == "");
}

TEST_CASE("an empty variable is an error unless the reference allows it") {
    const std::string message = "environment variable EMPTY is empty; set it, or use ${EMPTY:-} if it is optional";
    CHECK(expansion_error("${EMPTY}") == message);
    CHECK(expansion_error("orders_${EMPTY}") == message);
    CHECK(expand("orders_${EMPTY:-}") == "orders_");
}

TEST_CASE("the default is used if a variable is unset or empty") {
    CHECK(expand("${NONE:-5432}") == "5432");
    CHECK(expand("${NONE:-}") == "");
    CHECK(expand("${EMPTY:-x}") == "x");
    CHECK(expand("${HOST:-x}") == "db.internal");
    CHECK(expand("${NONE:-a:-b}") == "a:-b");
}

TEST_CASE("a caller can reject an empty variable that would select a default") {
    const auto strict = [](const char* text) { return substitute(text, variables, EmptyVariable::rejected); };
    const auto rejected = strict("sqlite:${EMPTY:-x}");
    REQUIRE(rejected.has_error());
    CHECK(rejected.error().message == "environment variable EMPTY is empty; set it, or unset it to use the default");
    CHECK(strict("${EMPTY}").error().message == "environment variable EMPTY is empty; set it");
    CHECK(strict("${NONE:-x}").value() == "x");
    CHECK(strict("${HOST:-x}").value() == "db.internal");
    CHECK(strict("a${EMPTY:-}").value() == "a");
}

TEST_CASE("dollar signs outside variable references are preserved") {
    CHECK(expand("^[a-z]+$") == "^[a-z]+$");
    CHECK(expand("$HOST $5 $$") == "$HOST $5 $$");
    CHECK(expand("$${HOST}") == "${HOST}");
    CHECK(expand("{HOST}") == "{HOST}");
}

TEST_CASE("unset variables and malformed references produce descriptive errors") {
    CHECK(expansion_error("${NONE}") == "environment variable NONE is not set; set it or use ${NONE:-default}");
    CHECK(expansion_error("${HOST") == "'${' has no closing '}'; use $${ for a literal '${'");
    CHECK(expansion_error("${}") == "invalid variable reference '${}'; use ${NAME} or ${NAME:-default}");
    CHECK(expansion_error("${A-B}") == "invalid variable reference '${A-B}'; use ${NAME} or ${NAME:-default}");
    CHECK(expansion_error("${1A}") == "invalid variable reference '${1A}'; use ${NAME} or ${NAME:-default}");
}

TEST_CASE("process_environment reads the variables of the current process") {
    CHECK(process_environment()("PATH"));
    CHECK_FALSE(process_environment()("ONCEGATE_TEST_NO_SUCH_VARIABLE"));
}

}  // namespace yaml_environment_test
