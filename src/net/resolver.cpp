#include "net/resolver.hpp"

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <cerrno>
#include <cstring>
#include <exception>
#include <mutex>
#include <optional>
#include <thread>
#include <unordered_map>
#include <utility>

#include "async/event.hpp"
#include "base/clock.hpp"

namespace oncegate::net {

namespace {

using asio::ip::tcp;
using clock = base::SteadyClock;
using ResolveResult = Result<Resolver::Addresses, error_code>;

constexpr std::chrono::minutes max_stale_age{10};  // How long a stale result is used while lookups fail.

/// Converts an IPv4-mapped IPv6 address to IPv4, so that both forms compare equal.
asio::ip::address unmap_v4(const asio::ip::address& address) {
    if (!address.is_v6() || !address.to_v6().is_v4_mapped()) return address;
    return asio::ip::make_address_v4(asio::ip::v4_mapped, address.to_v6());
}

Resolver::Addresses unique(const Resolver::Addresses& resolved) {
    Resolver::Addresses addresses;
    for (const auto& address : resolved) {
        if (!std::ranges::contains(addresses, unmap_v4(address))) addresses.push_back(unmap_v4(address));
    }
    return addresses;
}

std::optional<asio::ip::address> parse_literal(const std::string& host) {
    error_code error;
    const auto address = asio::ip::make_address(host, error);
    return error ? std::nullopt : std::optional(address);
}

error_code getaddrinfo_error(int status) {
    switch (status) {
        case 0: return {};
        case EAI_AGAIN: return asio::error::host_not_found_try_again;
        case EAI_SYSTEM: return {errno, asio::error::get_system_category()};
        default: return asio::error::host_not_found;
    }
}

bool has_ipv6_loopback() {
    const tcp::endpoint loopback(asio::ip::address_v6::loopback(), 0);
    const int probe = ::socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (probe < 0) return false;
    const bool bound = ::bind(probe, loopback.data(), static_cast<socklen_t>(loopback.size())) == 0;
    ::close(probe);
    return bound;
}

/// Resolves `host` with getaddrinfo(), which blocks the calling thread.
Resolver::Addresses resolve_blocking(const std::string& host, error_code& error) {
    addrinfo hints{};
    hints.ai_socktype = SOCK_STREAM;
    hints.ai_flags = AI_ADDRCONFIG;
    addrinfo* results = nullptr;
    error = getaddrinfo_error(::getaddrinfo(host.c_str(), nullptr, &hints, &results));
    Resolver::Addresses addresses;
    for (const addrinfo* entry = results; entry != nullptr; entry = entry->ai_next) {
        tcp::endpoint endpoint;
        if (entry->ai_addrlen > endpoint.capacity()) continue;
        std::memcpy(endpoint.data(), entry->ai_addr, entry->ai_addrlen);
        endpoint.resize(entry->ai_addrlen);
        addresses.push_back(endpoint.address());
    }
    if (results != nullptr) ::freeaddrinfo(results);
    // AI_ADDRCONFIG omits ::1 if it is the machine's only IPv6 address, but a local server may listen only there.
    if (host == "localhost" && has_ipv6_loopback()) addresses.emplace_back(asio::ip::address_v6::loopback());
    return addresses;
}

struct PendingLookup {
    async::Event finished;
    error_code error;
};

}  // namespace

struct Resolver::Name {
    bool usable(clock::time_point now) const { return !addresses.empty() && now < resolved_at + max_stale_age; }

    Addresses addresses;
    clock::time_point resolved_at;
    std::shared_ptr<PendingLookup> pending;  ///< Null unless a lookup is in progress.
};

/// The cache and its settings. Entries are never removed from `names`, so references to them stay valid.
struct Resolver::State {
    State(const Executor& io_executor, milliseconds cache_ttl, Lookup custom_lookup)
        : executor(io_executor), ttl(cache_ttl), lookup(std::move(custom_lookup)) {}

    /// Runs the lookup on a detached thread, so that a hung lookup delays neither other lookups nor process exit.
    static void start_system_lookup(const std::shared_ptr<State>& self, const std::string& host, Callback callback) {
        auto query = [self, host, callback = std::move(callback)]() mutable {
            error_code error;
            auto addresses = resolve_blocking(host, error);
            auto notify = [callback = std::move(callback), error, addresses = std::move(addresses)]() mutable {
                callback(error, std::move(addresses));
            };
            const std::lock_guard lock(self->mutex);
            if (self->is_alive) asio::post(self->executor, std::move(notify));
        };
        std::thread(std::move(query)).detach();
    }

    /// Starts a lookup. Returns false if that fails, for example at the limit of threads.
    static bool query(const std::shared_ptr<State>& self, const std::string& host, Name& name) {
        const auto callback = [self, &name](error_code error, const Addresses& addresses) {
            on_resolved(name, error, addresses);
        };
        name.pending = std::make_shared<PendingLookup>();
        try {
            if (self->lookup) {
                self->lookup(host, callback);
            } else {
                start_system_lookup(self, host, callback);
            }
        } catch (const std::exception&) {
            name.pending.reset();
        }
        return name.pending != nullptr;
    }

    static void on_resolved(Name& name, error_code error, const Addresses& addresses) {
        if (!error && addresses.empty()) error = asio::error::host_not_found;
        if (!error) {
            name.addresses = unique(addresses);
            name.resolved_at = clock::now();
        }
        const auto pending = std::exchange(name.pending, nullptr);
        pending->error = error;
        pending->finished.set();
    }

    Executor executor;
    milliseconds ttl;
    Lookup lookup;
    std::unordered_map<std::string, Name> names;
    std::mutex mutex;      ///< Guards `is_alive`.
    bool is_alive = true;  ///< Prevents a slow lookup from posting its result to an event loop that has been destroyed.
};

Resolver::Resolver(Executor executor, milliseconds ttl, Lookup lookup)
    : state_(std::make_shared<State>(executor, ttl, std::move(lookup))) {}

Resolver::~Resolver() {
    // Pending lookups keep the state alive, but their results are discarded.
    state_->lookup = nullptr;
    const std::lock_guard lock(state_->mutex);
    state_->is_alive = false;
}

bool is_ip_literal(const std::string& host) { return parse_literal(host).has_value(); }

Task<ResolveResult> Resolver::resolve(std::string host, milliseconds max_wait) {
    if (const auto address = parse_literal(host)) co_return ResolveResult(Addresses{*address});

    const auto state = state_;
    Name& name = state->names[host];
    const auto now = clock::now();
    const bool usable = name.usable(now);
    if (usable && now < name.resolved_at + state->ttl) co_return ResolveResult(name.addresses);
    if (!name.pending && !State::query(state, host, name)) {
        if (usable) co_return ResolveResult(name.addresses);
        co_return ResolveResult(error_code(asio::error::try_again));
    }
    const auto pending = name.pending;
    Timer timer(state->executor, usable ? max_wait / 2 : max_wait);
    co_await pending->finished.wait(timer);
    const error_code error = pending->finished.is_set() ? pending->error : asio::error::timed_out;
    if (error && !usable) co_return ResolveResult(error);
    co_return ResolveResult(name.addresses);
}

}  // namespace oncegate::net
