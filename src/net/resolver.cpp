#include "net/resolver.hpp"

#include <netdb.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <cerrno>
#include <cstring>
#include <list>
#include <mutex>
#include <optional>
#include <thread>
#include <unordered_map>
#include <utility>

#include "async/one_shot.hpp"

namespace oncegate::net {

namespace {

using asio::ip::tcp;
using clock = std::chrono::steady_clock;
using ResolveResult = Result<Resolver::Addresses, error_code>;
using Waiter = async::OneShot<error_code>;

constexpr std::chrono::minutes max_stale_age{10};  // while look-ups fail
constexpr std::chrono::seconds unreachable_ttl{10};

/// An IPv4 address in IPv6 clothes is the same peer as without.
asio::ip::address plain(const asio::ip::address& address) {
    if (!address.is_v6() || !address.to_v6().is_v4_mapped()) return address;
    return asio::ip::make_address_v4(asio::ip::v4_mapped, address.to_v6());
}

bool contains(const Resolver::Addresses& addresses, const asio::ip::address& address) {
    return std::find(addresses.begin(), addresses.end(), address) != addresses.end();
}

Resolver::Addresses unique(const Resolver::Addresses& answered) {
    Resolver::Addresses addresses;
    for (const auto& address : answered) {
        if (!contains(addresses, plain(address))) addresses.push_back(plain(address));
    }
    return addresses;
}

bool same_set(const Resolver::Addresses& one, const Resolver::Addresses& other) {
    return one.size() == other.size() && std::all_of(one.begin(), one.end(), [&](const asio::ip::address& address) {
               return contains(other, address);
           });
}

std::optional<asio::ip::address> literal(const std::string& host) {
    error_code not_literal;
    const auto address = asio::ip::make_address(host, not_literal);
    return not_literal ? std::nullopt : std::optional(address);
}

error_code error_of(int answer) {
    switch (answer) {
        case 0: return {};
        case EAI_AGAIN: return asio::error::host_not_found_try_again;
        case EAI_SYSTEM: return {errno, asio::error::get_system_category()};
        default: return asio::error::host_not_found;
    }
}

/// Blocks.
Resolver::Addresses addresses_of(const std::string& host, error_code& error) {
    addrinfo hints{};
    hints.ai_socktype = SOCK_STREAM;
    hints.ai_flags = AI_ADDRCONFIG;
    addrinfo* found = nullptr;
    error = error_of(::getaddrinfo(host.c_str(), nullptr, &hints, &found));
    Resolver::Addresses addresses;
    for (const addrinfo* entry = found; entry != nullptr; entry = entry->ai_next) {
        tcp::endpoint endpoint;
        if (entry->ai_addrlen > endpoint.capacity()) continue;
        std::memcpy(endpoint.data(), entry->ai_addr, entry->ai_addrlen);
        endpoint.resize(entry->ai_addrlen);
        addresses.push_back(endpoint.address());
    }
    if (found != nullptr) ::freeaddrinfo(found);
    return addresses;
}

/// Whether somebody still listens to answers: the loop they go to may be gone before a slow look-up has ended.
struct Liveness {
    std::mutex mutex;
    bool alive = true;
};

/// The system's resolver, each look-up on a thread of its own: one that hangs holds up no other, nor the end of the
/// program. There is at most one for each name.
class SystemLookUp {
 public:
    explicit SystemLookUp(Executor executor) : executor_(std::move(executor)) {}
    ~SystemLookUp() {
        const std::lock_guard lock(liveness_->mutex);
        liveness_->alive = false;
    }
    SystemLookUp(const SystemLookUp&) = delete;
    SystemLookUp& operator=(const SystemLookUp&) = delete;

    void operator()(const std::string& host, Resolver::Callback answered) const {
        auto query = [host, answered = std::move(answered), executor = executor_, liveness = liveness_]() mutable {
            error_code error;
            auto addresses = addresses_of(host, error);
            auto notify = [answered = std::move(answered), error, addresses = std::move(addresses)]() mutable {
                answered(error, std::move(addresses));
            };
            const std::lock_guard lock(liveness->mutex);
            if (liveness->alive) asio::post(executor, std::move(notify));
        };
        std::thread(std::move(query)).detach();
    }

 private:
    Executor executor_;
    std::shared_ptr<Liveness> liveness_ = std::make_shared<Liveness>();
};

Resolver::LookUp system_look_up(const Executor& executor) {
    return [look_up = std::make_shared<SystemLookUp>(executor)](const std::string& host, Resolver::Callback answered) {
        (*look_up)(host, std::move(answered));
    };
}

/// Takes the waiter off the list however its coroutine ends.
class WaiterGuard {
 public:
    WaiterGuard(std::list<Waiter*>& list, Waiter& waiter) : list_(list), waiter_(&waiter) { list_.push_back(waiter_); }
    ~WaiterGuard() { list_.remove(waiter_); }
    WaiterGuard(const WaiterGuard&) = delete;
    WaiterGuard& operator=(const WaiterGuard&) = delete;

 private:
    std::list<Waiter*>& list_;
    Waiter* waiter_;
};

}  // namespace

struct Resolver::Name {
    struct Unreachable {
        asio::ip::address address;
        clock::time_point until;
    };

    /// The addresses, each time beginning with the next, those set aside last.
    Addresses rotated(clock::time_point now) {
        Addresses ordered = cached.addresses_;
        const auto first = static_cast<std::ptrdiff_t>(turn++ % ordered.size());
        std::rotate(ordered.begin(), ordered.begin() + first, ordered.end());
        std::erase_if(unreachable, [&](const Unreachable& one) { return one.until <= now; });
        std::stable_partition(ordered.begin(), ordered.end(), [&](const asio::ip::address& address) {
            return std::none_of(unreachable.begin(), unreachable.end(),
                                [&](const Unreachable& one) { return one.address == address; });
        });
        return ordered;
    }

    bool usable(clock::time_point now) const {
        return !cached.addresses_.empty() && now < cached.resolved_at_ + max_stale_age;
    }

    CacheEntry cached;
    bool pending = false;  ///< a look-up is under way
    std::size_t turn = 0;
    std::vector<Unreachable> unreachable;
    std::list<Waiter*> waiters;
};

/// The map's nodes stay where they are: names are never removed.
struct Resolver::State {
    State(const Executor& on, milliseconds keep_for, LookUp with)
        : executor(on), keep(keep_for), look_up(with ? std::move(with) : system_look_up(on)) {}

    static void query(const std::shared_ptr<State>& self, const std::string& host, Name& name) {
        name.pending = true;
        name.cached.queried_at_ = clock::now();
        self->look_up(host, [self, &name](error_code error, const Addresses& addresses) {
            on_answer(name, error, unique(addresses));
        });
    }

    static void on_answer(Name& name, error_code error, Addresses addresses) {
        name.pending = false;
        if (!error && addresses.empty()) error = asio::error::host_not_found;
        if (!error) {
            if (!same_set(addresses, name.cached.addresses_)) ++name.cached.version_;
            name.cached.addresses_ = std::move(addresses);
            name.cached.resolved_at_ = clock::now();
        }
        for (Waiter* waiter : name.waiters) waiter->set(error);
    }

    Executor executor;
    milliseconds keep;
    LookUp look_up;
    std::unordered_map<std::string, Name> names;
};

Resolver::Resolver(Executor executor, milliseconds keep, LookUp look_up)
    : state_(std::make_shared<State>(executor, keep, std::move(look_up))) {}

Resolver::~Resolver() {
    // Look-ups under way hold the state: letting go of the function ends them, or leaves them to nobody.
    state_->look_up = nullptr;
}

bool Resolver::CacheEntry::has_address(const std::string& address) const {
    const auto parsed = literal(address);
    return parsed && contains(addresses_, plain(*parsed));
}

Task<ResolveResult> Resolver::resolve(std::string host, milliseconds limit) {
    if (const auto address = literal(host)) co_return ResolveResult(Addresses{*address});

    const auto state = state_;
    Name& name = state->names[host];
    const auto now = clock::now();
    const bool usable = name.usable(now);
    if (usable && now < name.cached.resolved_at_ + state->keep) co_return ResolveResult(name.rotated(now));
    if (!name.pending) State::query(state, host, name);
    Waiter waiter(state->executor);
    const WaiterGuard guard(name.waiters, waiter);
    const milliseconds timeout = usable ? limit / 2 : limit;
    const auto failed = co_await waiter.get_within(timeout);
    if (usable || (failed && !*failed)) co_return ResolveResult(name.rotated(now));
    co_return ResolveResult(failed ? *failed : error_code(asio::error::timed_out));
}

void Resolver::mark_unreachable(const std::string& host, const asio::ip::address& address) {
    const auto found = state_->names.find(host);
    if (found == state_->names.end()) return;
    auto& unreachable = found->second.unreachable;
    std::erase_if(unreachable, [&](const Name::Unreachable& one) { return one.address == address; });
    unreachable.push_back({address, clock::now() + unreachable_ttl});
}

const Resolver::CacheEntry* Resolver::cache_entry(const std::string& host) {
    if (literal(host)) return nullptr;
    return &state_->names[host].cached;
}

void Resolver::refresh(const std::string& host) {
    Name& name = state_->names[host];
    if (!name.pending) State::query(state_, host, name);
}

}  // namespace oncegate::net
