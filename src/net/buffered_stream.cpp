#include "net/buffered_stream.hpp"

#include <algorithm>
#include <boost/asio/error.hpp>
#include <cstring>
#include <vector>

#include "base/clock.hpp"

namespace oncegate::net {

namespace {

constexpr std::size_t min_buffer_bytes = 8U << 10;  // Large enough for most message heads.
constexpr std::size_t max_read_bytes = 64U << 10;   // The buffer grows beyond this size only to hold unread data.
constexpr std::size_t max_free_buffers = 64;

using Buffer = std::unique_ptr<char[], BufferRecycler>;

/// Returns this thread's unused buffers. All of them have the minimum size.
std::vector<std::unique_ptr<char[]>>& free_list() {
    thread_local std::vector<std::unique_ptr<char[]>> buffers;
    return buffers;
}

Buffer allocate_buffer(std::size_t capacity) {
    auto& buffers = free_list();
    if (capacity != min_buffer_bytes || buffers.empty()) {
        return Buffer(std::make_unique_for_overwrite<char[]>(capacity).release(), BufferRecycler{capacity});
    }
    Buffer buffer(buffers.back().release(), BufferRecycler{capacity});
    buffers.pop_back();
    return buffer;
}

}  // namespace

void BufferRecycler::operator()(char* bytes) const {
    std::unique_ptr<char[]> buffer(bytes);
    if (capacity == min_buffer_bytes && free_list().size() < max_free_buffers) free_list().push_back(std::move(buffer));
}

void BufferedStream::consume(std::size_t bytes) { start_ += std::min(bytes, end_ - start_); }

void BufferedStream::trim() {
    if (start_ != end_ || !buffer_) return;
    buffer_.reset();
    memory_.resize(0);
    capacity_ = start_ = end_ = 0;
    last_read_full_ = false;
}

void BufferedStream::reserve(std::size_t limit) {
    const std::size_t unread = end_ - start_;
    std::size_t new_capacity = std::max(capacity_, min_buffer_bytes);
    if (unread == new_capacity || (last_read_full_ && new_capacity < max_read_bytes)) new_capacity *= 2;
    new_capacity = std::max(std::min(new_capacity, limit), capacity_);
    if (new_capacity > capacity_) {
        auto larger = allocate_buffer(new_capacity);
        if (unread != 0) std::memcpy(larger.get(), buffer_.get() + start_, unread);
        buffer_ = std::move(larger);
        capacity_ = new_capacity;
        memory_.resize(capacity_ > min_buffer_bytes ? capacity_ : 0);
    } else if (start_ != 0 && unread != 0) {
        std::memmove(buffer_.get(), buffer_.get() + start_, unread);
    }
    start_ = 0;
    end_ = unread;
}

Task<error_code> BufferedStream::idle() {
    trim();
    return stream_->wait_readable();
}

asio::mutable_buffer BufferedStream::prepare(std::size_t limit) {
    const std::size_t unread = end_ - start_;
    if (unread >= limit) return {};
    reserve(limit);
    return {buffer_.get() + end_, std::min(capacity_ - end_, limit - unread)};
}

void BufferedStream::commit(const IoResult& read, std::size_t requested_bytes) {
    end_ += read.bytes;
    last_read_full_ = read.bytes == requested_bytes;
}

IoResult BufferedStream::try_fill(std::size_t limit) {
    const auto space = prepare(limit);
    if (space.size() == 0) return {asio::error::no_buffer_space};
    const auto result = stream_->try_read(space);
    commit(result, space.size());
    return result;
}

Task<IoResult> BufferedStream::fill(std::size_t limit) {
    const auto space = prepare(limit);
    if (space.size() == 0) co_return IoResult{asio::error::no_buffer_space};
    const auto result = co_await stream_->read_some(space);
    commit(result, space.size());
    co_return result;
}

Task<void> lingering_close(BufferedStream& connection, const LingerTimeouts& timeouts) {
    using clock = base::SteadyClock;
    constexpr std::size_t read_bytes = 16U << 10;
    connection.stream().shutdown_send();
    const auto start = clock::now();
    for (auto remaining = timeouts.total; remaining.count() > 0;
         remaining = std::chrono::duration_cast<milliseconds>(start + timeouts.total - clock::now())) {
        connection.consume(connection.buffered().size());
        connection.stream().deadline(std::min(remaining, timeouts.idle));
        const IoResult read = co_await connection.fill(read_bytes);
        if (read.error) break;
    }
    connection.stream().close();
}

Task<void> wait_until_delivered(BufferedStream& connection, milliseconds idle) {
    using clock = base::SteadyClock;
    constexpr std::size_t read_bytes = 16U << 10;
    constexpr milliseconds poll_interval{50};  // The kernel has no event for an empty send queue.
    auto& transport = connection.stream().transport();
    auto deadline = clock::now() + idle;
    for (int unsent = transport.unsent_bytes(); unsent > 0 && clock::now() < deadline;) {
        connection.consume(connection.buffered().size());
        connection.stream().deadline(poll_interval);
        const IoResult read = co_await connection.fill(read_bytes);
        if (read.error && read.error != asio::error::timed_out) break;
        const int before = std::exchange(unsent, transport.unsent_bytes());
        if (unsent < before) deadline = clock::now() + idle;
    }
}

}  // namespace oncegate::net
