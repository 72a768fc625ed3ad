// Configuration errors are logged, so they must not contain the credentials of a URL.

#include "config/addresses.hpp"
#include "config/support.hpp"

namespace redaction_test {

using namespace config_test;

TEST_CASE("an error about an invalid URL does not contain its password") {
    for (const std::string url :
         {"u:secret@h:80", "http://u:secret@h", "ftp://u:secret@h", "//u:secret@h", "http:/u:secret@h",
          "http://secret@h", "http://u:secret/x@h", "http://u:secret?x@h", "http://u:secret#x@h", "http://u:x@secret@h",
          "http://u:x secret@h", "u:secret://x@h"}) {
        for (std::string yaml :
             {"upstreams: { a: { servers: ['URL'] } }", "tracing: { otlp: 'URL' }", "admin: { bind: 'URL' }",
              "policies: { a: { documentation: 'URL' } }", "routes: [{ authorize: { url: 'URL' } }]",
              "routes: [{ host: 'URL' }]", "routes: [{ cors: { allow_origins: ['URL'] } }]"}) {
            const auto errors = load_errors(yaml.replace(yaml.find("URL"), 3, url));
            CAPTURE(yaml, errors);
            CHECK(errors.find("secret") == std::string::npos);
            CHECK(errors.find("***@h") != std::string::npos);
        }
    }
    CHECK(load_errors("store: { url_file: 'postgresql://u:secret@h/db' }").find("secret") == std::string::npos);
}

TEST_CASE("an at sign in the path or query of a URL is not redacted") {
    for (const std::string url : {"http://h/a@b", "http://h:80/?to=a@b", "http://[::1]/a@b"}) {
        CHECK(load_errors("upstreams: { a: { servers: ['" + url + "'] } }").find(url) != std::string::npos);
        CHECK(oncegate::config::is_http_url(url));
    }
}

}  // namespace redaction_test
