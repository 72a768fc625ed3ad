#include "net/spool.hpp"

#include <dirent.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include <csignal>
#include <string>

#include "support/catch.hpp"
#include "support/temporary_directory.hpp"

namespace spool_test {

using namespace oncegate;
using net::Spool;

namespace {

/// Points $TMPDIR to a new directory for the lifetime of the object.
class ScopedTmpdir {
 public:
    ScopedTmpdir() {
        const char* original = std::getenv("TMPDIR");
        if (original != nullptr) original_ = original;
        ::setenv("TMPDIR", directory_.path().c_str(), 1);
    }
    ~ScopedTmpdir() {
        if (original_.empty()) {
            ::unsetenv("TMPDIR");
        } else {
            ::setenv("TMPDIR", original_.c_str(), 1);
        }
    }
    std::size_t file_count() const {
        std::size_t count = 0;
        DIR* directory = ::opendir(directory_.path().c_str());
        while (const dirent* entry = ::readdir(directory)) count += entry->d_name[0] != '.' ? 1U : 0U;
        ::closedir(directory);
        return count;
    }

 private:
    test::TemporaryDirectory directory_;
    std::string original_;
};

std::string read_all(const Spool& body) {
    std::string result;
    std::string chunk;
    do {
        REQUIRE_FALSE(body.read(result.size(), chunk));
        result += chunk;
    } while (!chunk.empty());
    return result;
}

}  // namespace

TEST_CASE("a spool moves its body to a file when the memory limit is exceeded") {
    Spool body(10);
    CHECK_FALSE(body.append("hello"));
    CHECK_FALSE(body.append("world"));
    CHECK(body.in_memory());
    CHECK(body.memory() == "helloworld");
    CHECK(body.size() == 10);
    CHECK(read_all(body) == "helloworld");

    CHECK_FALSE(body.append("!"));
    CHECK_FALSE(body.in_memory());
    CHECK(body.size() == 11);
    CHECK(body.memory().empty());
    CHECK(read_all(body) == "helloworld!");
}

TEST_CASE("a large binary body is read back unchanged") {
    std::string payload(3U << 20, '\0');
    for (std::size_t i = 0; i < payload.size(); ++i) payload[i] = static_cast<char>(i * 7 / 3);
    const std::size_t memory = GENERATE(std::size_t{0}, std::size_t{1} << 20, std::size_t{64} << 20);
    Spool body(memory);
    for (std::size_t offset = 0; offset < payload.size(); offset += 10007)
        REQUIRE_FALSE(body.append(std::string_view(payload).substr(offset, 10007)));
    CHECK(body.in_memory() == (memory > payload.size()));
    CHECK((read_all(body) == payload));
    std::string chunk;
    CHECK_FALSE(body.read(payload.size() - 5, chunk));
    CHECK(chunk == payload.substr(payload.size() - 5));
    CHECK_FALSE(body.read(payload.size() + 5, chunk));
    CHECK(chunk.empty());
}

TEST_CASE("a spool file is not visible in the temporary directory") {
    const ScopedTmpdir directory;
    Spool body(0);
    REQUIRE_FALSE(body.append("secret"));
    CHECK_FALSE(body.in_memory());
    CHECK(directory.file_count() == 0);
    CHECK(read_all(body) == "secret");
}

TEST_CASE("moving a spool transfers its file") {
    Spool body(0);
    REQUIRE_FALSE(body.append("hello"));
    const Spool moved(std::move(body));
    CHECK(read_all(moved) == "hello");
    CHECK(moved.size() == 5);
}

TEST_CASE("a failed disk write returns an error and preserves the spooled data") {
    std::signal(SIGXFSZ, SIG_IGN);
    rlimit original{};
    ::getrlimit(RLIMIT_FSIZE, &original);
    Spool body(0);
    REQUIRE_FALSE(body.append(std::string(1000, 'x')));
    rlimit small = original;
    small.rlim_cur = 4096;
    ::setrlimit(RLIMIT_FSIZE, &small);
    const auto error = body.append(std::string(8192, 'y'));
    ::setrlimit(RLIMIT_FSIZE, &original);
    CHECK(error);
    CHECK(body.size() == 1000);
    CHECK_FALSE(body.append("z"));
    CHECK(read_all(body) == std::string(1000, 'x') + "z");
}

TEST_CASE("a missing temporary directory returns an error and preserves the buffered data") {
    const char* original = std::getenv("TMPDIR");
    const std::string saved = original != nullptr ? original : "";
    ::setenv("TMPDIR", "/nonexistent/folder", 1);
    Spool body(4);
    CHECK_FALSE(body.append("abcd"));
    CHECK(body.append("e"));
    if (saved.empty()) {
        ::unsetenv("TMPDIR");
    } else {
        ::setenv("TMPDIR", saved.c_str(), 1);
    }
    CHECK(body.size() == 4);
    CHECK(body.memory() == "abcd");
}

}  // namespace spool_test
