#pragma once
// The store of the admin API and the route check. It has a connection only while it is in use.

#include <memory>

#include "base/clock.hpp"
#include "store/store.hpp"

namespace oncegate::server {

/// Not thread-safe.
class AdminStore final : public store::Store {
 public:
    static constexpr std::chrono::seconds check_interval{2};

    explicit AdminStore(std::unique_ptr<store::Store> inner) : inner_(std::move(inner)) {}

    Task<store::CallResult> submit(store::Call&& call) override {
        open_until_ = base::SteadyClock::now() + idle_timeout;
        return inner_->submit(std::move(call));
    }
    bool reachable() const override { return inner_->reachable(); }
    void disconnect() override {
        open_until_ = {};
        inner_->disconnect();
    }

    /// Closes an idle connection, and probes any other. Without the probe, the connection would stay on a demoted
    /// primary, and the admin API would read outdated records from it. Call it once in each `check_interval`.
    Task<void> check() {
        if (base::SteadyClock::now() >= open_until_) co_return disconnect();
        const store::Probe probe;
        co_await inner_->execute(probe);
    }

 private:
    static constexpr std::chrono::seconds idle_timeout{3};

    std::unique_ptr<store::Store> inner_;
    base::SteadyClock::time_point open_until_;
};

}  // namespace oncegate::server
