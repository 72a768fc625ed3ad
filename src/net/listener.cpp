#include "net/listener.hpp"

#include <fcntl.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/v6_only.hpp>
#include <boost/asio/local/stream_protocol.hpp>

namespace oncegate::net {

namespace {

using asio::ip::tcp;

constexpr int backlog = 4096;  // The kernel caps this at somaxconn.
constexpr milliseconds accept_retry_delay{100};
/// With one connection per iteration of a busy event loop, a client would wait for seconds behind a full backlog.
constexpr std::size_t accepts_per_iteration = 32;

/// Returns the result of a system call, or throws boost::system::system_error if the call failed.
int check_system_call(int result) {
    if (result < 0) throw boost::system::system_error(errno, boost::system::system_category());
    return result;
}

/// Returns the endpoint to bind. The wildcard maps to a dual-stack socket, or to IPv4 if IPv6 is unavailable.
tcp::endpoint bind_endpoint(const base::BindAddress& address) {
    if (!address.host.empty()) return {asio::ip::make_address(address.host), address.port};
    const int probe = ::socket(AF_INET6, SOCK_STREAM, 0);
    if (probe < 0) return {tcp::v4(), address.port};
    ::close(probe);
    return {tcp::v6(), address.port};
}

enum class Port : std::uint8_t { shared, exclusive };

void open_and_bind(TcpAcceptor& acceptor, const base::BindAddress& address, Port port) {
    const auto endpoint = bind_endpoint(address);
    acceptor.open(endpoint.protocol());
    acceptor.set_option(asio::socket_base::reuse_address(true));
    const int reuse_port = 1;  // Asio does not provide this option.
    if (port == Port::shared)
        check_system_call(::setsockopt(acceptor.native_handle(), SOL_SOCKET, SO_REUSEPORT, &reuse_port, sizeof(int)));
    if (endpoint.protocol() == tcp::v6()) acceptor.set_option(asio::ip::v6_only(!address.host.empty()));
    acceptor.bind(endpoint);
}

bool is_transient(const error_code& error) {
    return error == asio::error::no_descriptors || error.value() == ENFILE || error == asio::error::no_buffer_space ||
           error == asio::error::no_memory;
}

/// Returns whether accept() failed because the socket no longer listens, for example after `ss --kill`.
bool is_permanent(const error_code& error) {
    return error == asio::error::invalid_argument || error == asio::error::bad_descriptor ||
           error == asio::error::not_socket;
}

/// Returns true for a socket file that refuses connections, which remains if a process is killed.
bool is_stale_socket(const asio::local::stream_protocol::endpoint& endpoint) {
    struct stat file{};
    if (::lstat(endpoint.path().c_str(), &file) != 0 || !S_ISSOCK(file.st_mode)) return false;
    const int probe = check_system_call(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    const bool refused =
        ::connect(probe, endpoint.data(), static_cast<socklen_t>(endpoint.size())) != 0 && errno == ECONNREFUSED;
    ::close(probe);
    return refused;
}

}  // namespace

error_code probe_bind(const base::BindAddress& address) {
    asio::io_context io;
    TcpAcceptor probe(io);
    try {
        open_and_bind(probe, address, Port::exclusive);
        probe.listen();
    } catch (const boost::system::system_error& error) {
        return error.code();
    }
    return {};
}

UnixSocket::UnixSocket(std::string path, std::filesystem::perms mode) : path_(std::move(path)) {
    const asio::local::stream_protocol::endpoint endpoint(path_);
    if (is_stale_socket(endpoint)) check_system_call(::unlink(path_.c_str()));
    descriptor_ = check_system_call(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    try {
        check_system_call(::bind(descriptor_, endpoint.data(), static_cast<socklen_t>(endpoint.size())));
        check_system_call(::lstat(path_.c_str(), &file_.emplace()));
        // No client can connect before listen(), so the permissions that bind() chose are never used.
        check_system_call(::chmod(path_.c_str(), static_cast<mode_t>(mode)));
        check_system_call(::listen(descriptor_, backlog));
    } catch (...) {
        close();
        throw;
    }
}

void UnixSocket::close() {
    struct stat now{};
    if (file_ && ::lstat(path_.c_str(), &now) == 0 && now.st_dev == file_->st_dev && now.st_ino == file_->st_ino)
        ::unlink(path_.c_str());
    ::close(descriptor_);
}

Listener::Listener(Executor executor, const base::BindAddress& address) : acceptor_(executor), pause_timer_(executor) {
    TcpAcceptor bound(executor);
    open_and_bind(bound, address, Port::shared);
    bound.listen(backlog);
    const auto endpoint = bound.local_endpoint();
    port_ = endpoint.port();
    acceptor_.assign(endpoint.protocol(), bound.release());
}

Listener::Listener(Executor executor, const UnixSocket& socket) : acceptor_(executor), pause_timer_(executor) {
    const int duplicate = check_system_call(::fcntl(socket.descriptor(), F_DUPFD_CLOEXEC, 0));
    acceptor_.assign(asio::local::stream_protocol(), duplicate);
}

Task<void> Listener::run(std::function<void(std::unique_ptr<Stream>)> on_accept) {
    on_accept_ = std::move(on_accept);
    while (acceptor_.is_open()) {
        auto [error, socket] = co_await acceptor_.async_accept(as_result);
        if (!error) {
            on_accept_(make_socket_stream(std::move(socket)));
            accept_pending(accepts_per_iteration - 1);
        } else if (is_transient(error)) {
            pause_timer_.expires_after(accept_retry_delay);
            co_await pause_timer_.async_wait(as_result);
        } else if (error == asio::error::operation_aborted) {
            co_return;
        } else if (is_permanent(error) && acceptor_.is_open()) {
            throw boost::system::system_error(error, "accept");
        }
        // Other errors affect only the connection that was being accepted.
    }
}

void Listener::accept_pending(std::size_t count) {
    error_code error;
    if (!acceptor_.non_blocking()) acceptor_.non_blocking(true, error);
    for (; count > 0 && !error; --count) {
        auto socket = acceptor_.accept(error);
        if (!error) on_accept_(make_socket_stream(std::move(socket)));
    }
}

void Listener::close() {
    if (on_accept_ && acceptor_.is_open()) accept_pending(SIZE_MAX);
    error_code error;
    acceptor_.close(error);
    pause_timer_.cancel();
}

}  // namespace oncegate::net
