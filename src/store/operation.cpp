#include "store/operation.hpp"

#include "store/command.hpp"

namespace oncegate::store {
namespace {

struct IdVisitor {
    const RecordId& operator()(const Claim& operation) const { return operation.id; }
    const RecordId& operator()(const Lookup& operation) const { return operation.id; }
    const RecordId& operator()(const GetChunk& operation) const { return operation.id; }
    const RecordId& operator()(const Delete& operation) const { return operation.id; }
    template <class FencedWrite>
    const RecordId& operator()(const FencedWrite& operation) const {
        return operation.token.id;
    }
};

struct NameVisitor {
    const char* operator()(const Claim&) const { return "claim"; }
    const char* operator()(const Complete&) const { return "complete"; }
    const char* operator()(const Release&) const { return "release"; }
    const char* operator()(const MarkUnknown&) const { return "mark_unknown"; }
    const char* operator()(const Renew&) const { return "renew"; }
    const char* operator()(const PutChunk&) const { return "put_chunk"; }
    const char* operator()(const Lookup&) const { return "lookup"; }
    const char* operator()(const GetChunk&) const { return "get_chunk"; }
    const char* operator()(const Delete&) const { return "delete"; }
    const char* operator()(const DequeueDue&) const { return "dequeue_due"; }
    const char* operator()(const FindScanBound&) const { return "find_scan_bound"; }
    const char* operator()(const Reschedule&) const { return "reschedule"; }
    const char* operator()(const DropRequest&) const { return "drop_request"; }
    const char* operator()(const FindRequest&) const { return "find_request"; }
    const char* operator()(const ListDeadLetters&) const { return "list_dead_letters"; }
    const char* operator()(const LockEntity&) const { return "lock_entity"; }
    const char* operator()(const AdvanceSequence&) const { return "advance_sequence"; }
    const char* operator()(const PutCheckpoint&) const { return "put_checkpoint"; }
    const char* operator()(const GetCheckpoint&) const { return "get_checkpoint"; }
    const char* operator()(const ListRecords&) const { return "list_records"; }
    const char* operator()(const Reap&) const { return "reap"; }
    const char* operator()(const CountRecords&) const { return "count_records"; }
    const char* operator()(const PollInvalidations&) const { return "poll_invalidations"; }
    const char* operator()(const Probe&) const { return "probe"; }
};

}  // namespace

const RecordId& operation_id(const Operation& operation) { return std::visit(IdVisitor{}, operation); }

const char* operation_name(const Operation& operation) { return std::visit(NameVisitor{}, operation); }

const char* command_name(const Command& command) { return std::visit(NameVisitor{}, command); }

std::string join_with_newlines(const std::vector<std::string>& names) {
    std::string text = "\n";
    for (const auto& name : names) text.append(name).append("\n");
    return text;
}

}  // namespace oncegate::store
