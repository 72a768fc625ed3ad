#include "async/budget.hpp"

#include <algorithm>
#include <boost/container_hash/hash.hpp>
#include <random>
#include <utility>

namespace oncegate::async {

namespace {

constexpr std::size_t client_buckets = 16'384;

/// Returns the number of times that the allowance has halved. `total` must exceed `limit`.
std::uint64_t excess_steps(std::uint64_t limit, std::uint64_t total) {
    return std::min<std::uint64_t>((total - limit - 1) / std::max<std::uint64_t>(limit / 32, 1), 16);
}

}  // namespace

std::uint64_t allowance(std::uint64_t limit, std::uint64_t total) {
    if (total <= limit) return UINT64_MAX;
    return total - limit > limit / 4 ? 0 : limit / 2 >> excess_steps(limit, total);
}

std::chrono::milliseconds shedding_delay(std::uint64_t limit, std::uint64_t total) {
    const auto steps = total > limit ? excess_steps(limit, total) : 0;
    return std::chrono::milliseconds(std::int64_t{1000} >> (2 * steps));
}

Budget::Budget() : clients_(client_buckets), seed_(std::random_device()()) {}

ClientId Budget::client(std::string_view name) const {
    std::size_t hash = seed_;
    boost::hash_range(hash, name.begin(), name.end());
    return static_cast<ClientId>(1 + hash % (client_buckets - 1));
}

void Budget::set_limit(Resource resource, std::uint64_t limit) {
    state(resource).limit = limit;
    if (total(resource) > limit) notify();
}

std::uint64_t Budget::held(ClientId client, Resource resource) const {
    return clients_[static_cast<std::size_t>(client)][static_cast<std::size_t>(resource)].load(
        std::memory_order_relaxed);
}

bool Budget::admits(ClientId client, Resource resource, std::uint64_t amount) const {
    return held(client, resource) + amount <= allowance(limit(resource), total(resource) + amount);
}

void Budget::add(ClientId client, Resource resource, std::uint64_t amount) {
    clients_[static_cast<std::size_t>(client)][static_cast<std::size_t>(resource)].fetch_add(amount,
                                                                                             std::memory_order_relaxed);
    const auto before = state(resource).total.fetch_add(amount, std::memory_order_relaxed);
    const auto after = before + amount;
    const auto maximum = limit(resource);
    if (after <= maximum) return;
    if (before <= maximum || excess_steps(maximum, before) != excess_steps(maximum, after)) notify();
}

void Budget::release(ClientId client, Resource resource, std::uint64_t amount) {
    clients_[static_cast<std::size_t>(client)][static_cast<std::size_t>(resource)].fetch_sub(amount,
                                                                                             std::memory_order_relaxed);
    state(resource).total.fetch_sub(amount, std::memory_order_relaxed);
}

void Budget::notify() {
    const std::lock_guard lock(mutex_);
    for (const auto& on_excess : watchers_) on_excess();
}

Budget::Watcher::Watcher(Budget& budget, std::function<void()> on_excess) : budget_(budget) {
    const std::lock_guard lock(budget_.mutex_);
    position_ = budget_.watchers_.insert(budget_.watchers_.end(), std::move(on_excess));
}

Budget::Watcher::~Watcher() {
    const std::lock_guard lock(budget_.mutex_);
    budget_.watchers_.erase(position_);
}

Account::Account(Account&& other) noexcept
    : budget_(other.budget_), client_(other.client_), held_(std::exchange(other.held_, {})) {}

Account& Account::operator=(Account&& other) noexcept {
    std::swap(budget_, other.budget_);
    std::swap(client_, other.client_);
    std::swap(held_, other.held_);
    return *this;
}

Account::~Account() {
    for (const auto resource : all_resources) {
        if (held(resource) > 0) budget_->release(client_, resource, held(resource));
    }
}

bool Account::try_add(Resource resource, std::uint64_t amount) {
    if (!budget_->admits(client_, resource, amount)) return false;
    add(resource, amount);
    return true;
}

void Account::add(Resource resource, std::uint64_t amount) {
    held_[static_cast<std::size_t>(resource)] += amount;
    budget_->add(client_, resource, amount);
}

void Account::release(Resource resource, std::uint64_t amount) {
    held_[static_cast<std::size_t>(resource)] -= amount;
    budget_->release(client_, resource, amount);
}

void Account::raise_to(Resource resource, std::uint64_t amount) {
    if (amount > held(resource)) add(resource, amount - held(resource));
}

void Account::move_to(ClientId client) {
    const auto previous = std::exchange(client_, client);
    for (const auto resource : all_resources) {
        if (held(resource) == 0 || previous == client) continue;
        budget_->release(previous, resource, held(resource));
        budget_->add(client, resource, held(resource));
    }
}

Charge::Charge(Charge&& other) noexcept
    : account_(other.account_), resource_(other.resource_), size_(std::exchange(other.size_, 0)) {}

Charge& Charge::operator=(Charge&& other) noexcept {
    std::swap(account_, other.account_);
    std::swap(resource_, other.resource_);
    std::swap(size_, other.size_);
    return *this;
}

bool Charge::try_resize(std::uint64_t bytes) {
    const bool grows = account_ != nullptr && rounded(bytes) > size_;
    if (grows && !account_->budget().admits(account_->client(), resource_, rounded(bytes) - size_)) return false;
    resize(bytes);
    return true;
}

void Charge::change(std::uint64_t size) {
    const auto previous = std::exchange(size_, size);
    if (size > previous) return account_->add(resource_, size - previous);
    account_->release(resource_, previous - size);
}

}  // namespace oncegate::async
