#include "config/yaml/diagnostics.hpp"

#include "support/catch.hpp"

namespace yaml_diagnostics_test {

using namespace oncegate::config;

TEST_CASE("name_hint suggests the closest name or lists the valid names") {
    const std::vector<std::string> known{"request_body", "request_head", "threads"};
    CHECK(name_hint("reqest_body", known) == "; did you mean 'request_body'?");
    CHECK(name_hint("theads", known) == "; did you mean 'threads'?");
    CHECK(name_hint("thraeds", known) == "; did you mean 'threads'?");
    CHECK(name_hint("colour", known) == "; expected one of request_body, request_head, threads");
    CHECK(name_hint("x", {"only"}) == "; expected only");
    CHECK(name_hint("x", {}).empty());
    CHECK(name_hint(std::string(100'000, 'a'), known) == "; expected one of request_body, request_head, threads");
}

TEST_CASE("control characters in an error are escaped") {
    Diagnostics diagnostics;
    diagnostics.add(SourceLocation{1, 1}, "'a\nb\x1b[31m\x7f caf\xC3\xA9' is not known");
    CHECK(diagnostics.sorted("f.yaml").front().text() == "f.yaml:1:1: 'a\\nb\\x1b[31m\\x7f caf\xC3\xA9' is not known");
}

TEST_CASE("errors are sorted by location and deduplicated") {
    Diagnostics diagnostics;
    diagnostics.add(SourceLocation{2, 5}, "b");
    diagnostics.add(SourceLocation{1, 9}, "c");
    diagnostics.add(SourceLocation{2, 5}, "b");
    diagnostics.add(SourceLocation{2, 5}, "a");
    diagnostics.mute(SourceLocation{3, 1});
    diagnostics.add(SourceLocation{3, 1}, "suppressed error");
    const auto errors = diagnostics.sorted("f.yaml");
    REQUIRE(errors.size() == 3);
    CHECK(errors[0].text() == "f.yaml:1:9: c");
    CHECK(errors[1].text() == "f.yaml:2:5: a");
    CHECK(errors[2].text() == "f.yaml:2:5: b");
    CHECK(diagnostics.count() == 5);
}

}  // namespace yaml_diagnostics_test
