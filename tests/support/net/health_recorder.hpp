#pragma once
// A HealthObserver that records all health changes in order.

#include <string>
#include <string_view>
#include <vector>

#include "upstream/health.hpp"

namespace oncegate::test {

struct HealthEvent {
    std::size_t server;
    upstream::ServerChange change;
    std::string reason;
};

class HealthRecorder final : public upstream::HealthObserver {
 public:
    /// `events` must outlive the recorder.
    explicit HealthRecorder(std::vector<HealthEvent>& events) : events_(events) {}
    void server_changed(const upstream::Peer& peer, upstream::ServerChange change, std::string_view reason) override {
        events_.push_back({peer.server(), change, std::string(reason)});
    }

 private:
    std::vector<HealthEvent>& events_;
};

inline upstream::Peer& peer(const upstream::Health& health, std::size_t index) { return *health.peers().at(index); }

}  // namespace oncegate::test
