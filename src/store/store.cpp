#include "store/store.hpp"

#include <stdexcept>

namespace oncegate::store {
namespace {

/// The estimated fixed size of a call in bytes, which covers its IDs, numeric columns and row header.
constexpr std::size_t call_overhead = 128;

/// Returns the size of the members of a call that have no fixed length.
struct VariableSize {
    std::size_t operator()(const TryClaim& call) const {
        const auto* request = call.request.get();
        return call.route.size() + call.fingerprint.spec.size() + (request == nullptr ? 0 : request->size());
    }
    std::size_t operator()(const Complete& call) const {
        return call.cause.note.size() + (call.response ? call.response->body.size() : 0);
    }
    std::size_t operator()(const MarkUnknown& call) const { return call.cause.note.size(); }
    std::size_t operator()(const PutChunk& call) const { return call.bytes.size(); }
    std::size_t operator()(const Reschedule& call) const { return call.schedule.cause.note.size(); }
    template <class SmallCall>
    std::size_t operator()(const SmallCall&) const {
        return 0;
    }
};

}  // namespace

bool is_batched(const Call& call) {
    return std::visit([]<class C>(const C&) { return is_batched_call<C>; }, call);
}

RecordId record_id(const Call& call) {
    const auto id = []<class C>([[maybe_unused]] const C& alternative) -> RecordId {
        if constexpr (!is_batched_call<C>)
            throw std::logic_error("only a batched call has a record ID");
        else if constexpr (requires { alternative.token; })
            return alternative.token.id;
        else
            return RecordId(alternative.id);
    };
    return std::visit(id, call);
}

std::size_t estimated_size(const Call& call) { return call_overhead + std::visit(VariableSize{}, call); }

}  // namespace oncegate::store
