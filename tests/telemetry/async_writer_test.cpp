// Log lines on their way out: nobody is held up by a reader that has stopped, and what cannot be written is counted.

#include "telemetry/async_writer.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <memory>

#include "support/catch.hpp"

namespace async_writer_test {

using namespace oncegate;
using telemetry::AsyncWriter;
using telemetry::LogSink;

namespace {

/// A pipe whose writing end is the log's alone.
class Pipe {
 public:
    Pipe() {
        std::signal(SIGPIPE, SIG_IGN);  // as in the program
        REQUIRE(::pipe2(ends_, O_CLOEXEC) == 0);
    }
    ~Pipe() { ::close(ends_[0]); }
    Pipe(const Pipe&) = delete;
    Pipe& operator=(const Pipe&) = delete;

    LogSink output() {
        auto output = *LogSink::open("/proc/self/fd/" + std::to_string(ends_[1]));
        ::close(ends_[1]);
        return output;
    }
    std::string read_to_the_end() const {
        std::string all;
        char piece[65536];
        for (ssize_t bytes = 1; bytes > 0;) {
            bytes = ::read(ends_[0], piece, sizeof piece);
            if (bytes > 0) all.append(piece, static_cast<std::size_t>(bytes));
        }
        return all;
    }
    void stop_reading() {
        ::close(ends_[0]);
        ends_[0] = -1;
    }

 private:
    int ends_[2]{-1, -1};
};

std::string line(int number) { return "line " + std::to_string(number) + std::string(990, '.') + "\n"; }

std::string content_of(const std::filesystem::path& path) {
    std::ifstream file(path, std::ios::binary);
    return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

}  // namespace

TEST_CASE("a reader that has stopped holds nobody up, and gets whole lines when it goes on") {
    constexpr int lines = 9'000;  // twice what may wait
    Pipe pipe;
    auto writer = std::make_unique<AsyncWriter>(pipe.output());
    for (int i = 0; i < lines; ++i) writer->write(line(i));
    const auto dropped = writer->dropped().load();
    CHECK(dropped > 0);
    std::thread ending([&] { writer.reset(); });
    const auto text = pipe.read_to_the_end();
    ending.join();
    std::size_t at = 0;
    std::size_t came = 0;
    for (int i = 0; i < lines && at < text.size(); ++i) {
        const auto expected = line(i);
        if (text.compare(at, expected.size(), expected) != 0) continue;  // dropped
        at += expected.size();
        ++came;
    }
    CHECK(at == text.size());
    CHECK(came + dropped == lines);
}

TEST_CASE("the end does not wait for a reader that never goes on") {
    Pipe pipe;
    {
        AsyncWriter writer(pipe.output());
        for (int i = 0; i < 200; ++i) writer.write(line(i));
    }
    const auto text = pipe.read_to_the_end();
    CHECK(text.starts_with(line(0)));
    CHECK(text.size() < 200 * line(0).size());
}

TEST_CASE("a critical line is kept when the queue is full") {
    Pipe pipe;
    auto writer = std::make_unique<AsyncWriter>(pipe.output());
    for (int i = 0; i < 9'000; ++i) writer->write(line(i), AsyncWriter::Priority::immediate);
    CHECK(writer->dropped() > 0);
    writer->write(line(100'000), AsyncWriter::Priority::critical);
    const std::jthread closer([&] { writer.reset(); });
    const bool found = pipe.read_to_the_end().find(line(100'000)) != std::string::npos;
    CHECK(found);
}

TEST_CASE("a critical line reaches a ready sink before write returns") {
    const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::tmpfile(), std::fclose);
    AsyncWriter writer{LogSink(fileno(file.get()))};
    writer.write("audit\n", AsyncWriter::Priority::critical);
    CHECK(::lseek(fileno(file.get()), 0, SEEK_END) == 6);
}

TEST_CASE("lines for a reader that is gone are counted as dropped") {
    Pipe pipe;
    AsyncWriter writer(pipe.output());
    pipe.stop_reading();
    for (int i = 0; i < 3; ++i) writer.write(line(i));
    writer.flush();
    CHECK(writer.dropped() == 3);
}

TEST_CASE("what comes after a turn goes to the new file") {
    std::string pattern = (std::filesystem::temp_directory_path() / "oncegate-lines-XXXXXX").string();
    REQUIRE(mkdtemp(pattern.data()) != nullptr);
    const std::filesystem::path folder(pattern);
    {
        AsyncWriter writer(*LogSink::open(folder / "made" / "one"));
        writer.write("before\n");
        writer.set_sink(*LogSink::open(folder / "two"));
        writer.write("after\n");
        writer.flush();
        CHECK(content_of(folder / "made" / "one") == "before\n");
        CHECK(content_of(folder / "two") == "after\n");
    }
    std::filesystem::remove_all(folder);
    CHECK(LogSink::open("/dev/null/none").has_error());
}

}  // namespace async_writer_test
