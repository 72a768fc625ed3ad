#include "store/lifecycle_model.hpp"

#include <algorithm>
#include <cstring>
#include <type_traits>
#include <unordered_set>

#include "store/lifecycle_model_steps.hpp"

namespace oncegate::lifecycle_model {
namespace {

std::string describe(Invariant invariant) {
    switch (invariant) {
        case Invariant::none: return {};
        case Invariant::one_execution: return "a request is never executed twice";
        case Invariant::one_execution_per_attempt: return "an attempt is never executed twice";
        case Invariant::one_response: return "the recorded response of a key never changes";
        case Invariant::completed_is_final: return "a completed record is never replaced";
        case Invariant::unsent_is_released: return "a first attempt that was not sent releases its key";
        case Invariant::lease_expires: return "an expired lease makes the outcome unknown";
    }
    std::abort();
}

/// Searches breadth-first, so the first violation that it finds has the shortest trace.
class Search {
 public:
    Search(const core::Policy& policy, const Rules& rules) : steps_(policy, rules) { enqueue(World{}, 0, {}); }

    SearchResult run() {
        for (std::size_t index = 0; index < nodes_.size() && violation_index_ == 0; ++index) {
            const World world = nodes_[index].world;
            steps_.for_each_successor(world,
                                      [&](const World& next, const Event& event) { enqueue(next, index, event); });
        }
        return {nodes_.size(), describe(nodes_[violation_index_].world.violated), trace_to(violation_index_)};
    }

 private:
    struct Node {
        World world;
        std::size_t parent = 0;
        Event event;
    };

    static_assert(std::has_unique_object_representations_v<World>, "states are compared byte by byte");
    static std::string serialize(const World& world) {
        std::string bytes(sizeof world, '\0');
        std::memcpy(bytes.data(), &world, sizeof world);
        return bytes;
    }

    void enqueue(const World& world, std::size_t parent, const Event& event) {
        if (violation_index_ != 0 || !visited_.insert(serialize(world)).second) return;
        if (world.violated != Invariant::none) violation_index_ = nodes_.size();
        nodes_.push_back({world, parent, event});
    }

    std::vector<std::string> trace_to(std::size_t index) const {
        std::vector<std::string> trace;
        for (; index != 0; index = nodes_[index].parent) {
            const auto& [client, description] = nodes_[index].event;
            std::string line = client == 0 ? std::string() : "request " + std::to_string(client) + " ";
            trace.push_back(line.append(description));
        }
        std::reverse(trace.begin(), trace.end());
        return trace;
    }

    Steps steps_;
    std::vector<Node> nodes_;
    std::unordered_set<std::string> visited_;
    std::size_t violation_index_ = 0;  ///< an index into `nodes_`, or 0 if there is no violation
};

}  // namespace

SearchResult search(const core::Policy& policy, const Rules& rules) { return Search(policy, rules).run(); }

}  // namespace oncegate::lifecycle_model
