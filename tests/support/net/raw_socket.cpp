#include "support/net/raw_socket.hpp"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <cerrno>
#include <cstring>
#include <utility>

namespace oncegate::test {

namespace {

constexpr std::chrono::seconds raw_socket_timeout{20};

[[noreturn]] void fail(const std::string& operation) {
    const int error = errno;
    throw PeerFailure(operation + ": " + std::strerror(error), error);
}

std::string lower(std::string text) {
    std::transform(text.begin(), text.end(), text.begin(),
                   [](unsigned char c) { return static_cast<char>(std::tolower(c)); });
    return text;
}

}  // namespace

void Gate::open() {
    const std::lock_guard lock(mutex_);
    open_ = true;
    changed_.notify_all();
}

void Gate::wait() { wait_for(raw_socket_timeout); }

void Gate::wait_for(std::chrono::milliseconds timeout) {
    std::unique_lock lock(mutex_);
    if (!changed_.wait_for(lock, timeout, [&] { return open_; }))
        throw PeerFailure("timed out waiting for the gate to open");
}

RawSocket::RawSocket(int descriptor) : descriptor_(descriptor) {
    const timeval timeout{raw_socket_timeout.count(), 0};
    const int on = 1;
    ::setsockopt(descriptor_, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    ::setsockopt(descriptor_, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
    ::setsockopt(descriptor_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
}

RawSocket::~RawSocket() { close(); }

RawSocket::RawSocket(RawSocket&& other) noexcept
    : descriptor_(std::exchange(other.descriptor_, -1)), buffer_(std::move(other.buffer_)) {}

RawSocket& RawSocket::operator=(RawSocket&& other) noexcept {
    std::swap(descriptor_, other.descriptor_);
    std::swap(buffer_, other.buffer_);
    return *this;
}

RawSocket RawSocket::connect(std::uint16_t port) {
    const int descriptor = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (descriptor < 0) fail("socket");
    RawSocket client(descriptor);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    if (::connect(descriptor, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) fail("connect");
    return client;
}

void RawSocket::send(std::string_view bytes) {
    while (!bytes.empty()) {
        const auto sent = ::send(descriptor_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
        if (sent < 0 && errno == EINTR) continue;
        if (sent < 0) fail("send");
        bytes.remove_prefix(static_cast<std::size_t>(sent));
    }
}

void RawSocket::send_slowly(std::string_view bytes) {
    for (std::size_t pos = 0; pos < bytes.size(); ++pos) send(bytes.substr(pos, 1));
}

bool RawSocket::fill() {
    std::array<char, 16384> chunk;
    while (true) {
        const auto received = ::recv(descriptor_, chunk.data(), chunk.size(), 0);
        if (received < 0 && errno == EINTR) continue;
        if (received < 0) fail("receive");
        buffer_.append(chunk.data(), static_cast<std::size_t>(received));
        return received > 0;
    }
}

std::string RawSocket::read(std::size_t bytes) {
    while (buffer_.size() < bytes) {
        if (!fill()) throw PeerFailure("unexpected end of input; received: " + buffer_);
    }
    std::string out = buffer_.substr(0, bytes);
    buffer_.erase(0, bytes);
    return out;
}

std::string RawSocket::read_until(std::string_view delimiter) {
    while (buffer_.find(delimiter) == std::string::npos) {
        if (!fill()) throw PeerFailure("unexpected end of input; received: " + buffer_);
    }
    return read(buffer_.find(delimiter) + delimiter.size());
}

void RawSocket::expect(std::string_view bytes) {
    const std::string actual = read(bytes.size());
    if (actual != bytes) throw PeerFailure("expected: " + std::string(bytes) + "\nreceived: " + actual);
}

std::string RawSocket::read_all() {
    while (fill()) {
    }
    return std::exchange(buffer_, {});
}

RawSocket::End RawSocket::wait_end() {
    try {
        while (fill()) buffer_.clear();
    } catch (const PeerFailure& failure) {
        if (failure.error == ECONNRESET || failure.error == EPIPE) return End::reset;
        throw;
    }
    return End::closed;
}

RawSocket::Message RawSocket::read_message() {
    Message message;
    message.head = read_head();
    const std::string head = lower(message.head);
    constexpr std::string_view length = "\r\ncontent-length: ";
    if (const auto pos = head.find(length); pos != std::string::npos) {
        message.body = read(std::stoul(head.substr(pos + length.size())));
    } else if (head.find("\r\ntransfer-encoding: chunked\r\n") != std::string::npos) {
        std::string line;
        do {
            line = read_until("\r\n");
            message.body += line;
            message.body += read(std::stoul(line, nullptr, 16));
            message.body += read_until("\r\n");
        } while (line != "0\r\n");
    }
    return message;
}

void RawSocket::half_close() { ::shutdown(descriptor_, SHUT_WR); }

void RawSocket::close() {
    if (descriptor_ >= 0) ::close(descriptor_);
    descriptor_ = -1;
}

void RawSocket::reset() {
    const linger no_linger{1, 0};
    ::setsockopt(descriptor_, SOL_SOCKET, SO_LINGER, &no_linger, sizeof no_linger);
    close();
}

void RawSocket::shrink_receive_buffer() {
    const int min_size = 1;
    ::setsockopt(descriptor_, SOL_SOCKET, SO_RCVBUF, &min_size, sizeof min_size);
}

std::uint16_t RawSocket::local_port() const {
    sockaddr_in address{};
    socklen_t size = sizeof address;
    ::getsockname(descriptor_, reinterpret_cast<sockaddr*>(&address), &size);
    return ntohs(address.sin_port);
}

}  // namespace oncegate::test
