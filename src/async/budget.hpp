#pragma once
// Counts what each client holds of the resources that all threads share, and decides who may take more.
//
// Within a limit, any client may take any amount. Beyond it, each client has an allowance that shrinks as the total
// grows, so the client that holds most is refused first. The same allowance selects the work that is shed.

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <list>
#include <mutex>
#include <string_view>
#include <vector>

#include "base/enum_names.hpp"

namespace oncegate::async {

/// Connections and requests are counted individually, and the others in bytes.
BOOST_DEFINE_FIXED_ENUM_CLASS(Resource, std::uint8_t, connections, requests, memory, files, storage);
inline constexpr std::array all_resources{Resource::connections, Resource::requests, Resource::memory, Resource::files,
                                          Resource::storage};

constexpr std::string_view spelling(Resource value, std::string_view identifier) {
    if (value == Resource::requests) return "in_flight";
    return value == Resource::files ? "spool" : identifier;
}

/// The result of Budget::client(). The default value stands for work that has no client.
enum class ClientId : std::uint16_t {};

/// Returns how much one client may hold while all clients together hold `total`. Up to `limit`, that is unlimited. Just
/// above, it is half of the limit. It halves again for each 1/32 of the limit, and is zero above 5/4 of the limit.
std::uint64_t allowance(std::uint64_t limit, std::uint64_t total);

/// Returns how long `total` must have exceeded `limit`, and a transfer must have stalled, before the transfer is shed.
/// It falls from one second to zero as the excess grows.
std::chrono::milliseconds shedding_delay(std::uint64_t limit, std::uint64_t total);

/// The limits and the current use of all resources. All limits are initially unlimited. Thread-safe.
class Budget {
 public:
    Budget();

    /// Returns the ID of the client with this address or identity. IDs are hash buckets, so the memory use is constant.
    /// Two clients share an ID with a probability of 1 in 16,383, and the hash differs in each process.
    ClientId client(std::string_view name) const;

    void set_limit(Resource resource, std::uint64_t limit);
    std::uint64_t limit(Resource resource) const { return state(resource).limit.load(std::memory_order_relaxed); }
    std::uint64_t total(Resource resource) const { return state(resource).total.load(std::memory_order_relaxed); }
    std::uint64_t held(ClientId client, Resource resource) const;

    /// Returns true if `client` may hold `amount` more. With an amount of zero, it tells whether the client may keep
    /// what it has.
    bool admits(ClientId client, Resource resource, std::uint64_t amount) const;

    /// These functions ignore the limit. Prefer an Account, which releases what it has added.
    void add(ClientId client, Resource resource, std::uint64_t amount);
    void release(ClientId client, Resource resource, std::uint64_t amount);

    /// The numbers of connections and requests that were refused or shed for lack of a resource.
    struct Counts {
        std::atomic<std::uint64_t> refused{0};
        std::atomic<std::uint64_t> shed{0};
    };
    Counts& counts(Resource resource) { return state(resource).counts; }
    const Counts& counts(Resource resource) const { return state(resource).counts; }

    /// Calls `on_excess` whenever a total passes its limit or an allowance shrinks, until the watcher is destroyed.
    /// The call can come from any thread, and must not use the budget.
    class Watcher {
     public:
        Watcher(Budget& budget, std::function<void()> on_excess);
        ~Watcher();
        Watcher(const Watcher&) = delete;
        Watcher& operator=(const Watcher&) = delete;

     private:
        Budget& budget_;
        std::list<std::function<void()>>::iterator position_;
    };

 private:
    struct alignas(64) State {
        std::atomic<std::uint64_t> limit{UINT64_MAX};
        std::atomic<std::uint64_t> total{0};
        Counts counts;
    };
    using Holdings = std::array<std::atomic<std::uint64_t>, all_resources.size()>;

    State& state(Resource resource) { return states_[static_cast<std::size_t>(resource)]; }
    const State& state(Resource resource) const { return states_[static_cast<std::size_t>(resource)]; }
    void notify();

    std::array<State, all_resources.size()> states_;
    std::vector<Holdings> clients_;
    std::uint64_t seed_;
    std::mutex mutex_;
    std::list<std::function<void()>> watchers_;
};

/// What one connection, request or background task holds on behalf of a client. The destructor releases everything.
/// Not thread-safe. The budget must outlive the account.
class Account {
 public:
    Account(Budget& budget, ClientId client) : budget_(&budget), client_(client) {}
    /// No Charge may refer to `other`.
    Account(Account&& other) noexcept;
    Account& operator=(Account&& other) noexcept;
    ~Account();

    Budget& budget() const { return *budget_; }
    ClientId client() const { return client_; }
    std::uint64_t held(Resource resource) const { return held_[static_cast<std::size_t>(resource)]; }

    /// Adds `amount` if the budget admits it. Threads that do this at the same moment may all succeed.
    bool try_add(Resource resource, std::uint64_t amount);
    /// Adds an amount that is already in use, even if that exceeds the limit.
    void add(Resource resource, std::uint64_t amount);
    void release(Resource resource, std::uint64_t amount);
    /// Adds to the held amount until it is at least `amount`.
    void raise_to(Resource resource, std::uint64_t amount);
    /// Transfers everything to `client`.
    void move_to(ClientId client);

 private:
    Budget* budget_;
    ClientId client_;
    std::array<std::uint64_t, all_resources.size()> held_{};
};

/// The part of an account that belongs to one buffer. The destructor releases it. The account must outlive the charge.
/// Memory is rounded down to a multiple of 4 KiB, so that the buffers of small requests need no atomic operations.
class Charge {
 public:
    /// Creates a charge that counts nothing.
    Charge() = default;
    Charge(Account* account, Resource resource) : account_(account), resource_(resource) {}
    Charge(Charge&& other) noexcept;
    Charge& operator=(Charge&& other) noexcept;
    ~Charge() { resize(0); }

    std::uint64_t size() const { return size_; }
    /// Sets the size, even if that exceeds the limit.
    void resize(std::uint64_t bytes) {
        if (account_ != nullptr && rounded(bytes) != size_) change(rounded(bytes));
    }
    /// Sets the size if the budget admits it.
    bool try_resize(std::uint64_t bytes);

 private:
    std::uint64_t rounded(std::uint64_t bytes) const {
        return resource_ == Resource::memory ? bytes / 4096 * 4096 : bytes;
    }
    void change(std::uint64_t size);

    Account* account_ = nullptr;
    Resource resource_ = Resource::memory;
    std::uint64_t size_ = 0;
};

}  // namespace oncegate::async
