#include "store/command.hpp"

namespace oncegate::store {
namespace {

struct CommandNameVisitor {
    const char* operator()(const DequeueDue&) const { return "dequeue_due"; }
    const char* operator()(const FindScanBound&) const { return "find_scan_bound"; }
    const char* operator()(const Reschedule&) const { return "reschedule"; }
    const char* operator()(const DropRequest&) const { return "drop_request"; }
    const char* operator()(const FindRequest&) const { return "find_request"; }
    const char* operator()(const ListDeadLetters&) const { return "list_dead_letters"; }
    const char* operator()(const FindEarlierRequest&) const { return "find_earlier_request"; }
    const char* operator()(const LockEntity&) const { return "lock_entity"; }
    const char* operator()(const AdvanceSequence&) const { return "advance_sequence"; }
    const char* operator()(const PutCheckpoint&) const { return "put_checkpoint"; }
    const char* operator()(const GetCheckpoint&) const { return "get_checkpoint"; }
    const char* operator()(const ListRecords&) const { return "list_records"; }
    const char* operator()(const Reap&) const { return "reap"; }
    const char* operator()(const CountRecords&) const { return "count_records"; }
    const char* operator()(const PollInvalidations&) const { return "poll_invalidations"; }
    const char* operator()(const ListRoutes&) const { return "list_routes"; }
    const char* operator()(const UpdateRoutes&) const { return "update_routes"; }
    const char* operator()(const Probe&) const { return "probe"; }
};

}  // namespace

void StoredRoute::merge(const StoredRoute& other) {
    first_used_ms = std::min(first_used_ms, other.first_used_ms);
    last_used_ms = std::max(last_used_ms, other.last_used_ms);
    if (other.revision > revision || (other.revision == revision && !other.acknowledged.empty()))
        acknowledged = other.acknowledged;
    revision = std::max(revision, other.revision);
}

const char* command_name(const Command& command) { return std::visit(CommandNameVisitor{}, command); }

std::string join_with_newlines(const std::vector<std::string>& names) {
    std::string text = "\n";
    for (const auto& name : names) text.append(name).append("\n");
    return text;
}

}  // namespace oncegate::store
