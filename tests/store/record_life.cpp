#include "store/record_life.hpp"

#include <algorithm>
#include <cstring>
#include <type_traits>
#include <unordered_set>

#include "store/record_life_steps.hpp"

namespace oncegate::record_life {
namespace {

std::string text_of(Promise promise) {
    switch (promise) {
        case Promise::kept: return {};
        case Promise::one_execution: return "a request is never executed twice";
        case Promise::attempts_are_executions: return "an attempt is never executed twice";
        case Promise::one_answer: return "a key has one answer for ever";
        case Promise::completed_stands: return "a completed record is never replaced";
        case Promise::lease_ends: return "a request in flight beyond its lease is unknown";
    }
    std::abort();
}

/// Breadth first: the first broken promise is found by the fewest steps.
class Search {
 public:
    Search(const core::Policy& policy, const Rules& rules) : steps_(policy, rules) { reach(World{}, 0, {}); }

    Searched run() {
        for (std::size_t at = 0; at < reached_.size() && broken_ == 0; ++at) {
            const World world = reached_[at].world;
            steps_.from(world, [&](const World& next, const Event& event) { reach(next, at, event); });
        }
        return {reached_.size(), text_of(reached_[broken_].world.broken), trace_to(broken_)};
    }

 private:
    struct Reached {
        World world;
        std::size_t from = 0;
        Event event;
    };

    static_assert(std::has_unique_object_representations_v<World>, "worlds are compared byte by byte");
    static std::string bytes_of(const World& world) {
        std::string bytes(sizeof world, '\0');
        std::memcpy(bytes.data(), &world, sizeof world);
        return bytes;
    }

    void reach(const World& world, std::size_t from, const Event& event) {
        if (broken_ != 0 || !known_.insert(bytes_of(world)).second) return;
        if (world.broken != Promise::kept) broken_ = reached_.size();
        reached_.push_back({world, from, event});
    }

    std::vector<std::string> trace_to(std::size_t at) const {
        std::vector<std::string> trace;
        for (; at != 0; at = reached_[at].from) {
            const auto& [client, what] = reached_[at].event;
            std::string line = client == 0 ? std::string() : "request " + std::to_string(client) + " ";
            trace.push_back(line.append(what));
        }
        std::reverse(trace.begin(), trace.end());
        return trace;
    }

    Steps steps_;
    std::vector<Reached> reached_;
    std::unordered_set<std::string> known_;
    std::size_t broken_ = 0;  ///< where in `reached_`; 0: nowhere
};

}  // namespace

Searched search(const core::Policy& policy, const Rules& rules) { return Search(policy, rules).run(); }

}  // namespace oncegate::record_life
