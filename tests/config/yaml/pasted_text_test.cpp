// Tests the errors for a configuration that was copied from a web page or saved with unusual line ends.

#include <boost/algorithm/string/replace.hpp>

#include "config/support.hpp"

namespace pasted_text_test {

using boost::replace_all_copy;
using namespace config_test;

namespace {

const std::string valid =
    "# A comment\n"
    "server:\n"
    "  listeners:\n"
    "    - bind: 127.0.0.1:8080\n"
    "  threads: 2\n"
    "upstreams: { app: { servers: [http://127.0.0.1:9000] } }\n"
    "routes:\n"
    "  - name: one\n"
    "    upstream: app\n"
    "    match: { path: /** }\n";

bool reports(const std::string& yaml, const std::string& text) {
    const auto errors = load_errors(yaml);
    UNSCOPED_INFO(errors);
    return errors.find(text) != std::string::npos;
}

}  // namespace

TEST_CASE("a line that ends with CR alone is named") {
    CHECK(reports(replace_all_copy(valid, "\n", "\r"), ":1:12: the line ends with a carriage return"));
    CHECK(reports(replace_all_copy(valid, "  threads", "  # More\r  threads"), ":5:9: the line ends with a carriage"));
    CHECK(load_errors(replace_all_copy(valid, "\n", "\r\n")).empty());
}

TEST_CASE("a Markdown fence is named") {
    CHECK(reports("```yaml\n" + valid + "```\n", ":1:1: this line is a Markdown code fence"));
    CHECK(reports("\n   ~~~\n" + valid, ":2:1: this line is a Markdown code fence"));
    CHECK(reports(valid + "```", ":11:1: this line is a Markdown code fence"));
}

TEST_CASE("a no-break space that causes an error is named") {
    const auto [before, after, position] = GENERATE(table<std::string, std::string, std::string>({
        {"threads: 2", "threads:\u00A02", "5:11"},
        {"threads: 2", "threads\u00A0: 2", "5:10"},
        {"threads: 2", "threads: 2\u00A0", "5:13"},
        {"  threads", "\u00A0\u00A0threads", "5:1"},
        {"server:\n", "server:\u00A0\n", "2:8"},
        {"bind: ", "bind:\u00A0", "4:12"},
        {"app: {", "app:\u00A0{", "6:18"},
        {"name: one", "name:\u00A0one", "8:10"},
        {"upstream: app", "upstream:\u00A0app", "9:14"},
        {"path: ", "path:\u00A0", "10:19"},
    }));
    CAPTURE(after);
    CHECK(reports(replace_all_copy(valid, before, after), position + ": this is a no-break space (U+00A0)"));
}

TEST_CASE("a no-break space or a fence in a value or a comment is valid") {
    const auto yaml = valid +
                      "    idempotency:  # Note\u00A0: text\n"
                      "      scope: [route]\n"
                      "      delivery: async\n"
                      "      accepted:\n"
                      "        body: |\n"
                      "          ```\n"
                      "          note\u00A0: text\n";
    CHECK(load_errors(yaml).empty());
    CHECK(!reports(replace_all_copy(yaml, "threads: 2", "threads: x"), "no-break"));
}

}  // namespace pasted_text_test
