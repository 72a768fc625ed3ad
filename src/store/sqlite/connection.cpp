#include "store/sqlite/connection.hpp"

#include <chrono>

namespace oncegate::store {
namespace {

/// A new file becomes WAL by an upgrade of a lock, for which SQLite does not wait when several processes try it at
/// once.
int use_settings(SqliteConnection& connection, std::chrono::steady_clock::time_point until) {
    constexpr int pause_ms = 2;
    for (;;) {
        const int code = connection.run(
            "PRAGMA journal_mode = WAL;"
            "PRAGMA synchronous = FULL;"
            "PRAGMA cache_size = -16384;"
            "PRAGMA journal_size_limit = 67108864;");
        if ((code & 0xFF) != SQLITE_BUSY || std::chrono::steady_clock::now() >= until) return code;
        sqlite3_sleep(pause_ms);
    }
}

}  // namespace

Trouble trouble_of(int code) {
    if (code == SQLITE_IOERR_WRITE) return Trouble::no_room;  // a quota, a limit of the process
    switch (code & 0xFF) {
        case SQLITE_OK:
        case SQLITE_ROW:
        case SQLITE_DONE: return Trouble::none;
        case SQLITE_TOOBIG:
        case SQLITE_CONSTRAINT:
        case SQLITE_MISMATCH: return Trouble::alone;
        case SQLITE_BUSY:
        case SQLITE_LOCKED: return Trouble::busy;
        case SQLITE_FULL:
        case SQLITE_READONLY: return Trouble::no_room;
        default: return Trouble::broken;
    }
}

StoreError sqlite_fault(int code, std::string detail) {
    StoreError fault;
    fault.certainty = StoreError::Certainty::not_applied;
    fault.detail = std::move(detail);
    switch (trouble_of(code)) {
        case Trouble::alone: fault.kind = StoreError::Kind::refused; break;
        case Trouble::busy: fault.kind = StoreError::Kind::timeout; break;
        case Trouble::none:
        case Trouble::no_room:
        case Trouble::broken: fault.kind = StoreError::Kind::unreachable; break;
    }
    return fault;
}

void SqliteStatement::bind_text(int parameter, std::string_view value) {
    const char* data = value.empty() ? "" : value.data();
    sqlite3_bind_text64(statement_.get(), parameter, data, value.size(), SQLITE_STATIC, SQLITE_UTF8);
}

void SqliteStatement::bind_blob(int parameter, std::string_view value) {
    // A null pointer would bind NULL, which is not the same as no bytes.
    const char* data = value.empty() ? "" : value.data();
    sqlite3_bind_blob64(statement_.get(), parameter, data, value.size(), SQLITE_STATIC);
}

std::string_view SqliteStatement::bytes(int column) const {
    const auto* data = static_cast<const char*>(sqlite3_column_blob(statement_.get(), column));
    const auto size = sqlite3_column_bytes(statement_.get(), column);
    return data == nullptr ? std::string_view() : std::string_view(data, static_cast<std::size_t>(size));
}

StoreResult<SqliteConnection> SqliteConnection::open(const std::string& path, milliseconds busy) {
    sqlite3* handle = nullptr;
    const int code = sqlite3_open_v2(path.c_str(), &handle, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, nullptr);
    SqliteConnection connection(handle, path);
    if (code != SQLITE_OK) return sqlite_fault(code, "cannot open " + connection.message());
    if (auto fault = connection.set_up(busy)) return std::move(*fault);
    return connection;
}

std::optional<StoreError> SqliteConnection::set_up(milliseconds busy) {
    sqlite3_extended_result_codes(handle_.get(), 1);
    wait_for_others(busy);
    // SQLite falls back to reading where it may not write.
    if (sqlite3_db_readonly(handle_.get(), "main") == 1)
        return sqlite_fault(SQLITE_READONLY, "cannot use " + path_ + ": this process may not write it");
    const int set = use_settings(*this, std::chrono::steady_clock::now() + busy);
    if (set != SQLITE_OK) return sqlite_fault(set, "cannot use " + message());
    auto mode = prepare("PRAGMA journal_mode");
    if (!mode) return mode.error();
    if (mode->step() != SQLITE_ROW || mode->bytes(0) != "wal")
        return sqlite_fault(SQLITE_CANTOPEN,
                            "cannot use " + path_ + ": no write-ahead log is possible there (a network file system?)");
    return std::nullopt;
}

StoreResult<SqliteStatement> SqliteConnection::prepare(std::string_view sql) {
    sqlite3_stmt* statement = nullptr;
    const int code = sqlite3_prepare_v3(handle_.get(), sql.data(), static_cast<int>(sql.size()),
                                        SQLITE_PREPARE_PERSISTENT, &statement, nullptr);
    if (code != SQLITE_OK) return fault(code);
    return SqliteStatement(statement);
}

std::optional<StoreError> SqliteConnection::prepare_all(
    std::initializer_list<std::pair<SqliteStatement*, std::string_view>> wanted) {
    for (const auto& [statement, sql] : wanted) {
        auto prepared = prepare(sql);
        if (!prepared) return prepared.error();
        *statement = std::move(*prepared);
    }
    return std::nullopt;
}

}  // namespace oncegate::store
