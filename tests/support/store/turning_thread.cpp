#include "support/store/turning_thread.hpp"

#include <charconv>
#include <chrono>
#include <stdexcept>

namespace oncegate::test {

TurningThread::TurningThread(std::string url, std::string schema, std::string clock_sql)
    : connection_(PQconnectdb(url.c_str())), naming_{std::move(schema), std::move(clock_sql)} {
    if (PQstatus(connection_.get()) != CONNECTION_OK) throw std::runtime_error(PQerrorMessage(connection_.get()));
    thread_ = std::thread([this] { run(); });
}

TurningThread::~TurningThread() {
    stops_ = true;
    thread_.join();
}

std::string TurningThread::ask(const std::string& sql) {
    const store::PgResult result(PQexec(connection_.get(), sql.c_str()));
    if (PQresultStatus(result.get()) != PGRES_TUPLES_OK || PQntuples(result.get()) == 0) return {};
    return std::string(store::pg_bytes(result, 0, 0));
}

store::PartitionSet TurningThread::look() {
    const store::PgResult result(PQexec(connection_.get(), store::partitions_sql(naming_).c_str()));
    std::vector<store::PartitionRow> rows;
    for (int row = 0; row < PQntuples(result.get()); ++row)
        rows.push_back({std::stoi(std::string(store::pg_bytes(result, row, 0))),
                        std::stol(std::string(store::pg_bytes(result, row, 1)))});
    return store::make_partition_set(std::move(rows)).value_or(store::PartitionSet());
}

void TurningThread::empty_oldest(const store::PartitionSet& partitions) {
    const auto slot = partitions.older.back();
    const store::PgStatements statements(naming_, partitions);
    ask("DEALLOCATE ALL");
    ask("PREPARE carry (int8, int8, int8) AS " + statements.slots.at(slot).move_live_rows);
    const auto number = std::to_string(partitions.number);
    const auto all_pages = std::to_string(1 << 30);
    if (ask("EXECUTE carry (" + number + ", 0, " + all_pages + ")") != "t") return;
    const auto place = std::to_string(slot);
    const auto oldest = ask("SELECT number FROM " + naming_.schema + ".generations WHERE slot = " + place);
    if (ask("SELECT " + naming_.schema + ".empty_generation(" + place + "::int2, " + oldest + ")") == "t") ++emptied_;
}

/// The pace is the point. A client that sanitizers slow down has to get a word in all the same (parts.cmake).
#ifndef ONCEGATE_TURN_MS
#define ONCEGATE_TURN_MS 2
#endif
constexpr std::chrono::milliseconds pace{ONCEGATE_TURN_MS};

void TurningThread::run() {
    while (!stops_) {
        std::unique_lock lock(step_mutex_);
        const auto partitions = look();
        if (partitions.older.size() + 1 == partitions.slots) {
            empty_oldest(partitions);
        } else if (ask("SELECT " + naming_.schema + ".turn_generation(" + std::to_string(partitions.number) + ", " +
                       naming_.clock_sql + ")") == "t") {
            ++turns_;
        }
        lock.unlock();
        std::this_thread::sleep_for(pace);
    }
}

}  // namespace oncegate::test
