// Tests that a stalled log reader does not block writers and that dropped lines are counted.

#include "telemetry/async_writer.hpp"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdint>
#include <memory>
#include <utility>

#include "support/catch.hpp"

namespace async_writer_test {

using namespace oncegate;
using telemetry::AsyncWriter;
using telemetry::LogSink;

namespace {

/// A pipe whose write end a LogSink uses.
class Pipe {
 public:
    Pipe() {
        std::signal(SIGPIPE, SIG_IGN);  // The server also ignores SIGPIPE.
        REQUIRE(::pipe2(ends_, O_CLOEXEC) == 0);
    }
    ~Pipe() {
        close_read_end();
        close_write_end();
    }
    Pipe(const Pipe&) = delete;
    Pipe& operator=(const Pipe&) = delete;

    LogSink output() const { return LogSink(ends_[1]); }
    /// Reads until the write end is closed or at least `lines` lines have arrived. The test fails if the pipe stays
    /// empty for 30 seconds.
    std::string read(std::ptrdiff_t lines = PTRDIFF_MAX) const {
        std::string all;
        char buffer[65536];
        pollfd readable{ends_[0], POLLIN, 0};
        while (lines > 0) {
            REQUIRE(::poll(&readable, 1, 30'000) == 1);
            const auto bytes = ::read(ends_[0], buffer, sizeof buffer);
            if (bytes <= 0) break;
            all.append(buffer, static_cast<std::size_t>(bytes));
            lines -= std::count(buffer, buffer + bytes, '\n');
        }
        return all;
    }
    void close_read_end() { ::close(std::exchange(ends_[0], -1)); }
    void close_write_end() { ::close(std::exchange(ends_[1], -1)); }

 private:
    int ends_[2]{-1, -1};
};

std::string line(int number) { return "line " + std::to_string(number) + std::string(990, '.') + "\n"; }

}  // namespace

TEST_CASE("a stalled reader does not block writes and receives complete lines when it resumes") {
    constexpr int lines = 9'000;  // About twice the queue limit.
    Pipe pipe;
    auto writer = std::make_unique<AsyncWriter>(pipe.output());
    for (int i = 0; i < lines; ++i) writer->write(line(i));
    const auto dropped = writer->dropped().load();
    CHECK(dropped > 0);
    // The test reads first, because the writer's destructor waits for the reader only for a limited time.
    auto text = pipe.read(lines - static_cast<int>(dropped));
    writer.reset();
    pipe.close_write_end();
    text += pipe.read();
    std::size_t offset = 0;
    std::size_t received = 0;
    for (int i = 0; i < lines && offset < text.size(); ++i) {
        const auto expected = line(i);
        if (text.compare(offset, expected.size(), expected) != 0) continue;  // This line was dropped.
        offset += expected.size();
        ++received;
    }
    CHECK(offset == text.size());
    CHECK(received + dropped == lines);
}

TEST_CASE("the writer's destructor writes the queued lines") {
    Pipe pipe;
    AsyncWriter(pipe.output()).write(line(0));
    pipe.close_write_end();
    CHECK(pipe.read() == line(0));
}

TEST_CASE("the writer's destructor returns even if the reader never resumes") {
    Pipe pipe;
    {
        AsyncWriter writer(pipe.output());
        for (int i = 0; i < 200; ++i) writer.write(line(i));
    }
    pipe.close_write_end();
    const auto text = pipe.read();
    CHECK(text.starts_with(line(0)));
    CHECK(text.size() < 200 * line(0).size());
}

TEST_CASE("a critical log line is not dropped when the queue is full") {
    Pipe pipe;
    auto writer = std::make_unique<AsyncWriter>(pipe.output());
    for (int i = 0; i < 9'000; ++i) writer->write(line(i), AsyncWriter::Priority::immediate);
    const auto dropped = writer->dropped().load();
    CHECK(dropped > 0);
    writer->write(line(100'000), AsyncWriter::Priority::critical);
    REQUIRE(writer->dropped() == dropped);
    // The writer stays open, because its destructor waits for the reader only for a limited time.
    const bool found = pipe.read(9'001 - static_cast<int>(dropped)).ends_with(line(100'000));
    CHECK(found);
}

TEST_CASE("a critical log line is written before write() returns if the output is not blocked") {
    const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::tmpfile(), std::fclose);
    AsyncWriter writer{LogSink(fileno(file.get()))};
    writer.write("audit\n", AsyncWriter::Priority::critical);
    CHECK(::lseek(fileno(file.get()), 0, SEEK_END) == 6);
}

TEST_CASE("lines written to a closed pipe are counted as dropped") {
    Pipe pipe;
    AsyncWriter writer(pipe.output());
    pipe.close_read_end();
    for (int i = 0; i < 3; ++i) writer.write(line(i));
    writer.flush();
    CHECK(writer.dropped() == 3);
}

}  // namespace async_writer_test
