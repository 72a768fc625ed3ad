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
    if (job.command && !std::visit(Reads{}, *job.command)) return false;
    return std::all_of(job.batch.begin(), job.batch.end(),
                       [](const Operation& operation) { return std::visit(Reads{}, operation); });
}

void fail(WriterJob& job, const StoreError& error) {
    job.results.assign(job.batch.size(), OperationResult(error));
    job.answer = error;
    job.reaped = error;
    job.invalidations = error;
    job.status = error;
}

void finish(WriterJob& job) {
    const auto event = job.finished;
    job.done.store(true, std::memory_order_release);
    event->notify();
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
    auto result = ensure_open();
    if (result) result = run_transaction(group);
    if (result) {
        const auto present = check_identity();
        if (present) return;
        // A commit to an unlinked file is not durable.
        result = maybe_applied(StoreError::Kind::unreachable, present.error().message);
        close();
    } else if (connection_ && connection_->error_class() == ErrorClass::broken) {
        close();
    }
    for (const auto& job : group) fail(*job, result.error());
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

StoreResult<void> Writer::ensure_open() {
    if (connection_) return {};
    if (const auto locked = file_->hold(milliseconds(0)); !locked)
        return sqlite_error(SQLITE_CANTOPEN, locked.error().message);
    auto opened = SqliteConnection::open(file_->path(), timeout_);
    if (!opened) return opened.error();
    auto connection = std::make_unique<SqliteConnection>(std::move(*opened));
    auto prepared = SqliteRecords::prepare(*connection);
    if (!prepared) {
        auto error = prepared.error();
        error.detail += " (has `oncegate migrate` been run?)";
        return error;
    }
    auto commands = SqliteCommands::prepare(*connection);
    if (!commands) return commands.error();
    connection_ = std::move(connection);
    records_.emplace(std::move(*prepared));
    commands_.emplace(std::move(*commands));
    return {};
}

/// The last connection to go brings what is in the log into the database, also when the log has lost its name.
void Writer::close() {
    records_.reset();
    commands_.reset();
    connection_.reset();
    log_.reset();
}

Result<void, Error> Writer::check_identity() const {
    if (auto present = file_->check_identity(); !present) return present;
    if (!log_ || identity_of(file_->path() + "-wal") == log_) return {};
    return Error{file_->path() + "-wal was removed or replaced while in use"};
}

StoreResult<void> Writer::run_transaction(Group& group) {
    const bool reading = std::all_of(group.begin(), group.end(), [](const auto& job) { return only_reads(*job); });
    if (reading) {
        if (const int code = connection_->run("BEGIN"); code != SQLITE_OK) return connection_->error(code);
    } else if (auto begun = begin_writing(group); !begun) {
        return serve_reads(group, begun.error()) == Answered::none ? begun : StoreResult<void>();
    }
    // The clock is read under the lock, so that timestamps follow the order of transactions.
    auto result = run_jobs(group, now_());
    if (result) {
        result = commit();
    } else {
        connection_->run("ROLLBACK");
    }
    if (result) {
        if (!log_) log_ = identity_of(file_->path() + "-wal");
        return {};
    }
    const bool can_read = !reading && connection_->error_class() == ErrorClass::unwritable;
    return can_read && serve_reads(group, result.error()) != Answered::none ? StoreResult<void>() : result;
}

/// IMMEDIATE takes the write lock at once: a transaction that read first and wrote later could fail in the middle.
/// While another process has it, replays need not wait.
StoreResult<void> Writer::begin_writing(Group& group) {
    connection_->set_busy_timeout(milliseconds(0));
    int code = connection_->run("BEGIN IMMEDIATE");
    connection_->set_busy_timeout(timeout_);
    if (code == SQLITE_OK) return {};
    auto error = connection_->error(code);
    if (connection_->error_class() != ErrorClass::busy || serve_reads(group, error) == Answered::all) return error;
    connection_->set_busy_timeout(patience(group));
    code = connection_->run("BEGIN IMMEDIATE");
    connection_->set_busy_timeout(timeout_);
    return code == SQLITE_OK ? StoreResult<void>() : connection_->error(code);
}

/// How long a group may wait for another process: the answer must be there before its operations are given up.
milliseconds Writer::patience(const Group& group) const {
    auto oldest = group.front()->submitted_at;
    for (const auto& job : group) oldest = std::min(oldest, job->submitted_at);
    const auto age = std::chrono::steady_clock::now() - oldest;
    return std::max(milliseconds(0), std::chrono::duration_cast<milliseconds>(timeout_ * 3 / 4 - age));
}

/// Nothing can be written. What needs no writing (replays, look-ups) is answered all the same; the rest gets `fault`.
Writer::Answered Writer::serve_reads(Group& group, const StoreError& error) {
    const auto error_class = connection_->error_class();
    if (error_class != ErrorClass::busy && error_class != ErrorClass::unwritable) return Answered::none;
    const bool begun = connection_->run("PRAGMA query_only = 1; BEGIN") == SQLITE_OK;
    const auto now_ms = now_();
    std::size_t answered = 0;
    std::size_t refused = 0;
    for (const auto& job : group) {
        fail(*job, error);
        if (job->kind != WriterJob::Kind::batch && job->kind != WriterJob::Kind::command) ++refused;
        for (std::size_t index = 0; begun && index < job->batch.size(); ++index) {
            auto result = records_->apply(job->batch[index], now_ms);
            const bool is_error = std::holds_alternative<StoreError>(result);
            ++(is_error ? refused : answered);
            if (!is_error) job->results[index] = std::move(result);
        }
        if (!begun || !job->command) continue;
        auto answer = commands_->run(*job->command, now_ms);
        ++(answer ? answered : refused);
        if (answer) job->answer = std::move(answer);
    }
    if (begun) connection_->run("ROLLBACK");
    connection_->run("PRAGMA query_only = 0");
    return refused == 0 ? Answered::all : answered == 0 ? Answered::none : Answered::some;
}

StoreResult<void> Writer::run_jobs(Group& group, std::int64_t now_ms) {
    for (const auto& job : group) {
        if (const auto result = run_job(*job, now_ms); !result) return result.error();
    }
    return {};
}

StoreResult<void> Writer::run_job(WriterJob& job, std::int64_t now_ms) {
    job.status = StoreResult<void>();
    switch (job.kind) {
        case WriterJob::Kind::batch: return run_batch(job, now_ms);
        case WriterJob::Kind::command:
            job.answer = commands_->run(*job.command, now_ms);
            if (!job.answer && aborts_transaction(job.answer.error())) return job.answer.error();
            return {};
        case WriterJob::Kind::invalidations:
            job.invalidations = records_->invalidations(now_ms);
            if (!job.invalidations) return job.invalidations.error();
            return {};
        case WriterJob::Kind::reap:
            job.reaped = reap(job.limit, now_ms);
            if (!job.reaped) return job.reaped.error();
            return {};
        case WriterJob::Kind::probe: return {};
    }
    return {};
}

StoreResult<void> Writer::run_batch(WriterJob& job, std::int64_t now_ms) {
    job.results.clear();
    job.results.reserve(job.batch.size());
    for (const auto& operation : job.batch) {
        job.results.push_back(records_->apply(operation, now_ms));
        const auto* error = std::get_if<StoreError>(&job.results.back());
        if (error != nullptr && aborts_transaction(*error)) return *error;
    }
    return {};
}

/// Whether the transaction cannot go on after this fault.
bool Writer::aborts_transaction(const StoreError& error) const {
    const bool of_one = error.kind == StoreError::Kind::refused || error.kind == StoreError::Kind::unreadable;
    return !of_one || !connection_->in_transaction();
}

StoreResult<Reaped> Writer::reap(std::size_t limit, std::int64_t now_ms) {
    auto reaped = records_->reap(limit, now_ms);
    if (!reaped) return reaped;
    const auto turns = commands_->purge_entity_locks(limit, now_ms);
    if (!turns) return turns.error();
    reaped->more = reaped->more || *turns == limit;
    return reaped;
}

StoreResult<void> Writer::commit() {
    const int code = connection_->run("COMMIT");
    if (code == SQLITE_OK) return {};
    auto error = connection_->error(code);
    // A write or fsync of the log that failed may have reached the disk all the same.
    if (error.kind != StoreError::Kind::timeout) error.certainty = StoreError::Certainty::uncertain;
    if (connection_->in_transaction()) connection_->run("ROLLBACK");
    return error;
}

}  // namespace oncegate::store
