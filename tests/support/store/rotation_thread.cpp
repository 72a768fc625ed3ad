#include "support/store/rotation_thread.hpp"

#include <charconv>
#include <chrono>
#include <stdexcept>

namespace oncegate::test {

RotationThread::RotationThread(std::string url, std::string schema, std::string clock_sql)
    : connection_(PQconnectdb(url.c_str())), options_{std::move(schema), std::move(clock_sql)} {
    if (PQstatus(connection_.get()) != CONNECTION_OK) throw std::runtime_error(PQerrorMessage(connection_.get()));
    thread_ = std::thread([this] { run(); });
}

RotationThread::~RotationThread() {
    stop_requested_ = true;
    thread_.join();
}

std::string RotationThread::query(const std::string& sql) {
    const store::PgResult result(PQexec(connection_.get(), sql.c_str()));
    if (PQresultStatus(result.get()) != PGRES_TUPLES_OK || PQntuples(result.get()) == 0) return {};
    return std::string(store::pg_bytes(result, 0, 0));
}

store::PartitionSet RotationThread::read_partitions() {
    const store::PgResult result(PQexec(connection_.get(), store::partitions_sql(options_).c_str()));
    std::vector<store::PartitionRow> rows;
    for (int row = 0; row < PQntuples(result.get()); ++row)
        rows.push_back({std::stoi(std::string(store::pg_bytes(result, row, 0))),
                        std::stol(std::string(store::pg_bytes(result, row, 1)))});
    return store::make_partition_set(std::move(rows)).value_or(store::PartitionSet());
}

void RotationThread::truncate_oldest(const store::PartitionSet& partitions) {
    const auto partition = partitions.older.back();
    const store::PgStatements statements(options_, partitions);
    query("DEALLOCATE ALL");
    query("PREPARE move_rows (int8, int8, int8) AS " + statements.by_partition.at(partition).move_live_rows);
    const auto number = std::to_string(partitions.number);
    const auto all_pages = std::to_string(1 << 30);
    if (query("EXECUTE move_rows (" + number + ", 0, " + all_pages + ")") != "t") return;
    const auto partition_text = std::to_string(partition);
    const auto oldest = query("SELECT number FROM " + options_.schema + ".generations WHERE slot = " + partition_text);
    if (query("SELECT " + options_.schema + ".empty_generation(" + partition_text + "::int2, " + oldest + ")") == "t")
        ++truncations_;
}

/// The delay between partition rotation steps. tests/parts.cmake increases it in sanitizer builds, where store
/// operations are too slow to finish between such frequent rotations.
#ifndef ONCEGATE_ROTATION_MS
#define ONCEGATE_ROTATION_MS 2
#endif
constexpr std::chrono::milliseconds step_interval{ONCEGATE_ROTATION_MS};

void RotationThread::run() {
    while (!stop_requested_) {
        std::unique_lock lock(step_mutex_);
        const auto partitions = read_partitions();
        if (partitions.older.size() + 1 == partitions.count) {
            truncate_oldest(partitions);
        } else if (query("SELECT " + options_.schema + ".turn_generation(" + std::to_string(partitions.number) + ", " +
                         options_.clock_sql + ")") == "t") {
            ++rotations_;
        }
        lock.unlock();
        std::this_thread::sleep_for(step_interval);
    }
}

}  // namespace oncegate::test
