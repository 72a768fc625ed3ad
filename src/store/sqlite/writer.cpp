#include "store/sqlite/writer.hpp"

#include <algorithm>
#include <utility>

namespace oncegate::store {
namespace {

/// Enough to make an fsync cheap, few enough that the first of a group does not wait long for the last.
constexpr std::size_t group_operations_max = 512;

struct Reads {
    bool operator()(const Lookup&) const { return true; }
    bool operator()(const GetChunk&) const { return true; }
    bool operator()(const FindRequest&) const { return true; }
    bool operator()(const ListDeadLetters&) const { return true; }
    bool operator()(const GetCheckpoint&) const { return true; }
    bool operator()(const ListRecords&) const { return true; }
    template <class Changes>
    bool operator()(const Changes&) const {
        return false;
    }
};

bool only_reads(const WriterJob& job) {
    if (job.kind == WriterJob::Kind::reap) return false;
    if (job.errand && !std::visit(Reads{}, *job.errand)) return false;
    return std::all_of(job.batch.begin(), job.batch.end(),
                       [](const Operation& operation) { return std::visit(Reads{}, operation); });
}

void fail(WriterJob& job, const StoreError& fault) {
    job.results.assign(job.batch.size(), OperationResult(fault));
    job.answer = fault;
    job.reaped = fault;
    job.withdrawn = fault;
    job.complaint = fault.detail;
}

void finish(WriterJob& job) {
    const auto bell = job.finished;
    job.done.store(true, std::memory_order_release);
    bell->ring();
}

}  // namespace

Writer::Writer(std::shared_ptr<SqliteFile> file, milliseconds timeout, std::function<std::int64_t()> now)
    : file_(std::move(file)), timeout_(timeout), now_(std::move(now)), thread_([this] { run(); }) {}

Writer::~Writer() {
    {
        const std::lock_guard lock(mutex_);
        stopping_ = true;
    }
    wake_.notify_one();
    thread_.join();
}

void Writer::submit(std::shared_ptr<WriterJob> job) {
    job->submitted_at = std::chrono::steady_clock::now();
    {
        const std::lock_guard lock(mutex_);
        waiting_.push_back(std::move(job));
    }
    wake_.notify_one();
}

void Writer::run() {
    while (true) {
        Group group;
        {
            std::unique_lock lock(mutex_);
            wake_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
            if (stopping_) return shut_down();
            group = take_group();
        }
        drop_late(group);
        if (group.empty()) continue;
        serve(group);
        for (const auto& job : group) finish(*job);
    }
}

void Writer::serve(Group& group) {
    auto fault = ensure_open();
    if (!fault) fault = run_transaction(group);
    if (!fault) {
        // What was committed to a file that nobody finds again is not recorded.
        if (auto gone = missing(); !gone.empty()) {
            fault = StoreError{StoreError::Kind::unreachable, StoreError::Certainty::uncertain, std::move(gone)};
            close();
        }
    } else if (connection_ && connection_->trouble() == Trouble::broken) {
        close();
    }
    if (!fault) return;
    for (const auto& job : group) fail(*job, *fault);
}

/// The jobs of the next transaction; under the lock. A step of removal has one to itself: its failure is not that of
/// claims that happen to wait beside it.
Writer::Group Writer::take_group() {
    std::size_t operations = 0;
    auto last = waiting_.begin();
    while (last != waiting_.end() && operations < group_operations_max) {
        const bool alone = (*last)->kind == WriterJob::Kind::reap;
        if (alone && last != waiting_.begin()) break;
        operations += (*last++)->batch.size() + 1;
        if (alone) break;
    }
    Group group(std::make_move_iterator(waiting_.begin()), std::make_move_iterator(last));
    waiting_.erase(waiting_.begin(), last);
    return group;
}

/// Under the lock.
void Writer::shut_down() {
    const StoreError gone{StoreError::Kind::unreachable, StoreError::Certainty::not_applied, "the store is shut down"};
    for (const auto& job : waiting_) {
        fail(*job, gone);
        finish(*job);
    }
    waiting_.clear();
}

/// Who waits that long has given up: a claim granted now would block its key for nobody.
void Writer::drop_late(Group& group) const {
    const auto now = std::chrono::steady_clock::now();
    const StoreError late{StoreError::Kind::timeout, StoreError::Certainty::not_applied,
                          "store.timeout passed while waiting for the file"};
    std::erase_if(group, [&](const auto& job) {
        if (now - job->submitted_at < timeout_) return false;
        fail(*job, late);
        finish(*job);
        return true;
    });
}

std::optional<StoreError> Writer::ensure_open() {
    if (connection_) return std::nullopt;
    if (auto complaint = file_->hold(milliseconds(0)); !complaint.empty())
        return sqlite_fault(SQLITE_CANTOPEN, std::move(complaint));
    auto opened = SqliteConnection::open(file_->path(), timeout_);
    if (!opened) return opened.error();
    auto connection = std::make_unique<SqliteConnection>(std::move(*opened));
    auto prepared = SqliteRecords::prepare(*connection);
    if (!prepared) {
        auto fault = prepared.error();
        fault.detail += " (has `oncegate migrate` been run?)";
        return fault;
    }
    auto errands = SqliteErrands::prepare(*connection);
    if (!errands) return errands.error();
    connection_ = std::move(connection);
    records_.emplace(std::move(*prepared));
    errands_.emplace(std::move(*errands));
    return std::nullopt;
}

/// The last connection to go brings what is in the log into the database, also when the log has lost its name.
void Writer::close() {
    records_.reset();
    errands_.reset();
    connection_.reset();
    log_.reset();
}

std::string Writer::missing() const {
    if (auto gone = file_->missing(); !gone.empty()) return gone;
    if (!log_ || identity_of(file_->path() + "-wal") == log_) return {};
    return file_->path() + "-wal was removed or replaced while in use";
}

std::optional<StoreError> Writer::run_transaction(Group& group) {
    const bool reading = std::all_of(group.begin(), group.end(), [](const auto& job) { return only_reads(*job); });
    if (reading) {
        if (const int code = connection_->run("BEGIN"); code != SQLITE_OK) return connection_->fault(code);
    } else if (auto fault = begin_writing(group)) {
        return answer_what_reads(group, *fault) == Answered::none ? fault : std::nullopt;
    }
    // Read under the lock, so that the clock goes with the order of transactions.
    auto fault = run_jobs(group, now_());
    if (!fault) {
        fault = commit();
    } else {
        connection_->run("ROLLBACK");
    }
    if (!fault) {
        if (!log_) log_ = identity_of(file_->path() + "-wal");
        return std::nullopt;
    }
    const bool can_read = !reading && connection_->trouble() == Trouble::no_room;
    return can_read && answer_what_reads(group, *fault) != Answered::none ? std::nullopt : fault;
}

/// IMMEDIATE takes the write lock at once: a transaction that read first and wrote later could fail in the middle.
/// While another process has it, replays need not wait.
std::optional<StoreError> Writer::begin_writing(Group& group) {
    connection_->wait_for_others(milliseconds(0));
    int code = connection_->run("BEGIN IMMEDIATE");
    connection_->wait_for_others(timeout_);
    if (code == SQLITE_OK) return std::nullopt;
    auto fault = connection_->fault(code);
    if (connection_->trouble() != Trouble::busy || answer_what_reads(group, fault) == Answered::all) return fault;
    connection_->wait_for_others(patience(group));
    code = connection_->run("BEGIN IMMEDIATE");
    connection_->wait_for_others(timeout_);
    return code == SQLITE_OK ? std::nullopt : std::optional(connection_->fault(code));
}

/// How long a group may wait for another process: the answer must be there before its operations are given up.
milliseconds Writer::patience(const Group& group) const {
    auto oldest = group.front()->submitted_at;
    for (const auto& job : group) oldest = std::min(oldest, job->submitted_at);
    const auto age = std::chrono::steady_clock::now() - oldest;
    return std::max(milliseconds(0), std::chrono::duration_cast<milliseconds>(timeout_ * 3 / 4 - age));
}

/// Nothing can be written. What needs no writing (replays, look-ups) is answered all the same; the rest gets `fault`.
Writer::Answered Writer::answer_what_reads(Group& group, const StoreError& fault) {
    const auto trouble = connection_->trouble();
    if (trouble != Trouble::busy && trouble != Trouble::no_room) return Answered::none;
    const bool begun = connection_->run("PRAGMA query_only = 1; BEGIN") == SQLITE_OK;
    const auto now_ms = now_();
    std::size_t answered = 0;
    std::size_t refused = 0;
    for (const auto& job : group) {
        fail(*job, fault);
        if (job->kind != WriterJob::Kind::batch && job->kind != WriterJob::Kind::errand) ++refused;
        for (std::size_t index = 0; begun && index < job->batch.size(); ++index) {
            auto result = records_->apply(job->batch[index], now_ms);
            const bool is_fault = std::holds_alternative<StoreError>(result);
            ++(is_fault ? refused : answered);
            if (!is_fault) job->results[index] = std::move(result);
        }
        if (!begun || !job->errand) continue;
        auto answer = errands_->run(*job->errand, now_ms);
        ++(answer ? answered : refused);
        if (answer) job->answer = std::move(answer);
    }
    if (begun) connection_->run("ROLLBACK");
    connection_->run("PRAGMA query_only = 0");
    return refused == 0 ? Answered::all : answered == 0 ? Answered::none : Answered::some;
}

std::optional<StoreError> Writer::run_jobs(Group& group, std::int64_t now_ms) {
    for (const auto& job : group) {
        if (auto fault = run_job(*job, now_ms)) return fault;
    }
    return std::nullopt;
}

std::optional<StoreError> Writer::run_job(WriterJob& job, std::int64_t now_ms) {
    job.complaint.clear();
    switch (job.kind) {
        case WriterJob::Kind::batch: return run_batch(job, now_ms);
        case WriterJob::Kind::errand:
            job.answer = errands_->run(*job.errand, now_ms);
            if (!job.answer && concerns_all(job.answer.error())) return job.answer.error();
            return std::nullopt;
        case WriterJob::Kind::withdrawn:
            job.withdrawn = records_->withdrawn(now_ms);
            if (!job.withdrawn) return job.withdrawn.error();
            return std::nullopt;
        case WriterJob::Kind::reap:
            job.reaped = reap(job.limit, now_ms);
            if (!job.reaped) return job.reaped.error();
            return std::nullopt;
        case WriterJob::Kind::probe: return std::nullopt;
    }
    return std::nullopt;
}

std::optional<StoreError> Writer::run_batch(WriterJob& job, std::int64_t now_ms) {
    job.results.clear();
    job.results.reserve(job.batch.size());
    for (const auto& operation : job.batch) {
        job.results.push_back(records_->apply(operation, now_ms));
        const auto* fault = std::get_if<StoreError>(&job.results.back());
        if (fault != nullptr && concerns_all(*fault)) return *fault;
    }
    return std::nullopt;
}

/// Whether the transaction cannot go on after this fault.
bool Writer::concerns_all(const StoreError& fault) const {
    const bool of_one = fault.kind == StoreError::Kind::refused || fault.kind == StoreError::Kind::unreadable;
    return !of_one || !connection_->in_transaction();
}

StoreResult<Reaped> Writer::reap(std::size_t limit, std::int64_t now_ms) {
    auto reaped = records_->reap(limit, now_ms);
    if (!reaped) return reaped;
    const auto turns = errands_->forget_turns(limit, now_ms);
    if (!turns) return turns.error();
    reaped->more = reaped->more || *turns == limit;
    return reaped;
}

std::optional<StoreError> Writer::commit() {
    const int code = connection_->run("COMMIT");
    if (code == SQLITE_OK) return std::nullopt;
    auto fault = connection_->fault(code);
    // A write or fsync of the log that failed may have reached the disk all the same.
    if (fault.kind != StoreError::Kind::timeout) fault.certainty = StoreError::Certainty::uncertain;
    if (connection_->in_transaction()) connection_->run("ROLLBACK");
    return fault;
}

}  // namespace oncegate::store
