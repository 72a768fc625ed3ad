#include "net/peer_socket.hpp"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <linux/unix_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <fstream>
#include <optional>
#include <string_view>

namespace oncegate::net {

namespace {

template <class T>
std::optional<T> struct_at(std::string_view bytes, std::size_t offset = 0) {
    if (bytes.size() < offset + sizeof(T)) return std::nullopt;
    T value;
    std::memcpy(&value, bytes.data() + offset, sizeof value);
    return value;
}

/// Returns the payload of the netlink attribute `type`, or an empty view. The attributes start at `offset`.
std::string_view diag_attribute(std::string_view reply, std::size_t offset, int type) {
    while (const auto header = struct_at<nlattr>(reply, offset)) {
        if (header->nla_len < sizeof(nlattr)) break;
        if (header->nla_type == type) return reply.substr(offset + sizeof(nlattr), header->nla_len - sizeof(nlattr));
        offset += (header->nla_len + 3U) & ~3U;
    }
    return {};
}

/// The netlink socket of one thread. The kernel replies before send() returns, so the event loop is not needed.
class SockDiag {
 public:
    ~SockDiag() {
        if (descriptor_ >= 0) ::close(descriptor_);
    }

    /// Returns the reply to each request without its netlink header, or an empty view on failure. The kernel handles
    /// the requests in order. The replies are valid until the next query.
    template <class Request, std::size_t count>
    std::array<std::string_view, count> query_all(const std::array<Request, count>& requests) {
        if (descriptor_ < 0) descriptor_ = ::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
        struct Message {
            nlmsghdr header;
            Request body;
        };
        std::array<Message, count> messages{};
        std::array<iovec, count> buffers{};
        std::array<mmsghdr, count> received{};
        for (std::size_t i = 0; i < count; ++i) {
            messages[i] = {{sizeof(Message), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0}, requests[i]};
            buffers[i] = {buffers_.at(i).data(), buffers_[i].size()};
            received[i].msg_hdr.msg_iov = &buffers[i];
            received[i].msg_hdr.msg_iovlen = 1;
        }
        std::array<std::string_view, count> replies;
        if (descriptor_ < 0 || ::send(descriptor_, messages.data(), sizeof messages, MSG_DONTWAIT) < 0) return replies;
        if (::recvmmsg(descriptor_, received.data(), count, MSG_DONTWAIT, nullptr) < 0) return replies;
        for (std::size_t i = 0; i < count; ++i) {
            const std::string_view reply(buffers_[i].data(), received[i].msg_len);
            const auto header = struct_at<nlmsghdr>(reply);
            if (header && header->nlmsg_type == SOCK_DIAG_BY_FAMILY) replies[i] = reply.substr(sizeof(nlmsghdr));
        }
        return replies;
    }

    std::string_view query(const auto& request) { return query_all(std::array{request})[0]; }

 private:
    int descriptor_ = -1;
    std::array<std::array<char, 1024>, 2> buffers_{};
};

thread_local SockDiag sock_diag;

union SocketAddress {
    sockaddr any;
    sockaddr_in v4;
    sockaddr_in6 v6;
};

/// Returns the ID that the kernel reports for every user that is not mapped in this user namespace.
uid_t overflow_user() {
    static const uid_t id = [] {
        constexpr uid_t kernel_default = 65534;  // systemd's ProcSubset=pid hides the file.
        uid_t value = 0;
        return std::ifstream("/proc/sys/kernel/overflowuid") >> value ? value : kernel_default;
    }();
    return id;
}

class TcpPeer final : public PeerSocket {
 public:
    TcpPeer(int descriptor, const SocketAddress& local, const SocketAddress& remote) : descriptor_(descriptor) {
        request_.sdiag_family = static_cast<std::uint8_t>(local.any.sa_family);
        request_.sdiag_protocol = IPPROTO_TCP;
        auto& id = request_.id;
        std::ranges::fill(id.idiag_cookie, INET_DIAG_NOCOOKIE);
        id.idiag_if = 1;  // The loopback device, which also finds a socket that is bound to no device.
        id.idiag_sport = remote.v4.sin_port;  // The port has the same offset in both address families.
        id.idiag_dport = local.v4.sin_port;
        if (local.any.sa_family == AF_INET) {
            id.idiag_src[0] = remote.v4.sin_addr.s_addr;
            id.idiag_dst[0] = local.v4.sin_addr.s_addr;
        } else {
            std::memcpy(id.idiag_src, &remote.v6.sin6_addr, sizeof id.idiag_src);
            std::memcpy(id.idiag_dst, &local.v6.sin6_addr, sizeof id.idiag_dst);
        }
    }

    bool exists() const { return open_socket(sock_diag.query(request_)).has_value(); }

    bool has_unread(std::uint64_t bytes_written) const override {
        const auto reply =
            bytes_arrived_ < bytes_written ? query_with_arrival(bytes_written) : sock_diag.query(request_);
        const auto peer = open_socket(reply);
        // A socket leaves the established state before it sends its FIN or reset. Until that arrives, the caller would
        // take the connection for open and its data for read.
        if (!peer) return !has_received_close();
        // The receive queue is also empty if a busy kernel has not delivered the data yet.
        return peer->idiag_state == TCP_SYN_RECV || peer->idiag_rqueue > 0 || bytes_arrived_ < bytes_written;
    }

    bool is_queued() const override {
        const auto peer = open_socket(sock_diag.query(request_));
        return peer && peer->idiag_inode == 0;  // A socket gets its inode in accept().
    }

    std::optional<uid_t> user() const override {
        const auto id = user_in_state(TCP_ESTABLISHED);
        // After a reset, a new connection of another user could have the same addresses.
        return id && !has_received_close() ? id : std::nullopt;
    }

    std::optional<uid_t> user_in_state(int state) const {
        const auto peer = struct_at<inet_diag_msg>(sock_diag.query(request_));
        // A socket that its process has closed has no inode, and the kernel reports it as root's.
        if (!peer || peer->idiag_state != state || peer->idiag_inode == 0 || peer->idiag_uid == overflow_user())
            return std::nullopt;
        return peer->idiag_uid;
    }

 private:
    /// Updates `bytes_arrived_`, and returns the reply to a second query. One reply cannot serve, because the kernel
    /// samples the receive queue before the byte count. Data that arrives in between would seem to have been read.
    std::string_view query_with_arrival(std::uint64_t bytes_written) const {
        constexpr std::size_t bytes_received_offset = 128;  // In the kernel's tcp_info; glibc's version is shorter.
        std::array requests{request_, request_};
        requests[0].idiag_ext = 1U << (INET_DIAG_INFO - 1);
        const auto [first, second] = sock_diag.query_all(requests);
        if (const auto peer = open_socket(first); peer && peer->idiag_state == TCP_ESTABLISHED) {
            const auto info = diag_attribute(first, sizeof(inet_diag_msg), INET_DIAG_INFO);
            bytes_arrived_ = struct_at<std::uint64_t>(info, bytes_received_offset).value_or(bytes_written);
        }
        return second;
    }

    bool has_received_close() const {
        pollfd events{descriptor_, POLLRDHUP, 0};  // A reset sets POLLHUP, which is always reported.
        return ::poll(&events, 1, 0) > 0;
    }

    /// If no connection matches, the kernel returns any listener on the same port, so the state must be checked.
    static std::optional<inet_diag_msg> open_socket(std::string_view reply) {
        const auto peer = struct_at<inet_diag_msg>(reply);
        if (peer && (peer->idiag_state == TCP_ESTABLISHED || peer->idiag_state == TCP_SYN_RECV)) return peer;
        return std::nullopt;
    }

    int descriptor_;
    inet_diag_req_v2 request_{};
    mutable std::uint64_t bytes_arrived_ = 0;  ///< According to the last reply.
};

class UnixPeer final : public PeerSocket {
 public:
    explicit UnixPeer(int descriptor) : descriptor_(descriptor) {}

    bool has_unread(std::uint64_t /*bytes_written*/) const override {
        int queued = 0;  // On a unix socket, data counts toward the sender's queue until the peer reads it.
        return ::ioctl(descriptor_, SIOCOUTQ, &queued) == 0 && queued > 0;
    }

    bool is_queued() const override {
        struct stat status{};
        if (::fstat(descriptor_, &status) != 0) return false;
        unix_diag_req request{};
        request.sdiag_family = AF_UNIX;
        request.udiag_ino = static_cast<std::uint32_t>(status.st_ino);
        request.udiag_show = UDIAG_SHOW_PEER;
        std::ranges::fill(request.udiag_cookie, INET_DIAG_NOCOOKIE);
        const auto peer_inode = diag_attribute(sock_diag.query(request), sizeof(unix_diag_msg), UNIX_DIAG_PEER);
        return struct_at<std::uint32_t>(peer_inode) == 0U;
    }

 private:
    int descriptor_;
};

}  // namespace

std::unique_ptr<PeerSocket> PeerSocket::find(int descriptor) {
    SocketAddress local{};
    SocketAddress remote{};
    socklen_t size = sizeof local;
    if (::getsockname(descriptor, &local.any, &size) != 0) return nullptr;
    if (local.any.sa_family == AF_UNIX) return std::make_unique<UnixPeer>(descriptor);
    if (::getpeername(descriptor, &remote.any, &size) != 0) return nullptr;
    auto peer = std::make_unique<TcpPeer>(descriptor, local, remote);
    if (!peer->exists()) return nullptr;
    return peer;
}

bool can_identify_peers() {
    // The kernel gives the same error for a missing socket as for missing diagnostics, so the query needs a socket.
    const int listener = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (listener < 0) return false;
    SocketAddress address{};
    address.v4 = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {}};
    socklen_t size = sizeof address.v4;
    const bool is_identified = ::bind(listener, &address.any, size) == 0 && ::listen(listener, 0) == 0 &&
                               ::getsockname(listener, &address.any, &size) == 0 &&
                               TcpPeer(listener, address, address).user_in_state(TCP_LISTEN) == ::geteuid();
    ::close(listener);
    return is_identified;
}

}  // namespace oncegate::net
