#include "store/batch_plan.hpp"

namespace oncegate::store {
namespace {

struct SizeEstimator {
    /// The estimated fixed size of an operation in bytes, which covers its IDs, numeric columns and row header.
    static constexpr std::size_t overhead = 128;

    std::size_t operator()(const Claim& operation) const {
        const auto* request = operation.request.get();
        return overhead + operation.route.size() + operation.fingerprint.spec.size() +
               (request == nullptr ? 0 : request->head.size() + request->body.size());
    }
    std::size_t operator()(const Complete& operation) const {
        return overhead + operation.reason.size() + (operation.response ? operation.response->body.size() : 0);
    }
    std::size_t operator()(const MarkUnknown& operation) const { return overhead + operation.reason.size(); }
    std::size_t operator()(const PutChunk& operation) const { return overhead + operation.bytes.size(); }
    std::size_t operator()(const Release&) const { return overhead; }
    std::size_t operator()(const Renew&) const { return overhead; }
    std::size_t operator()(const Lookup&) const { return overhead; }
    std::size_t operator()(const GetChunk&) const { return overhead; }
    std::size_t operator()(const Delete& operation) const { return overhead + operation.reason.size(); }
};

struct CommandSizeEstimator {
    static constexpr std::size_t overhead = SizeEstimator::overhead;

    std::size_t operator()(const Reschedule& command) const { return overhead + command.reason.size(); }
    std::size_t operator()(const PutCheckpoint& command) const {
        return overhead + command.checkpoint.name.size() + command.checkpoint.state.size();
    }
    template <class SmallCommand>
    std::size_t operator()(const SmallCommand&) const {
        return overhead;
    }
};

}  // namespace

std::size_t estimated_size(const Operation& operation) { return std::visit(SizeEstimator{}, operation); }

std::size_t estimated_size(const Command& command) { return std::visit(CommandSizeEstimator{}, command); }

}  // namespace oncegate::store
