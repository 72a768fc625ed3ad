#pragma once
// RAII wrappers and accessors for libpq objects.

#include <libpq-fe.h>

#include <memory>
#include <string>
#include <string_view>

namespace oncegate::store {

struct FinishPgConn {
    void operator()(PGconn* connection) const { PQfinish(connection); }
};
using PgConn = std::unique_ptr<PGconn, FinishPgConn>;

struct ClearPgResult {
    void operator()(PGresult* result) const { PQclear(result); }
};
using PgResult = std::unique_ptr<PGresult, ClearPgResult>;

/// Returns the bytes of a column, or an empty view for NULL. The view is valid for the lifetime of `result`.
inline std::string_view pg_bytes(const PgResult& result, int row, int column) {
    return {PQgetvalue(result.get(), row, column), static_cast<std::size_t>(PQgetlength(result.get(), row, column))};
}

/// Converts a libpq message to a single line without trailing whitespace. `text` may be null.
inline std::string pg_message(const char* text) {
    std::string message(text == nullptr ? "" : text);
    while (!message.empty() && (message.back() == '\n' || message.back() == ' ')) message.pop_back();
    for (char& character : message)
        if (character == '\n') character = ' ';
    return message;
}

}  // namespace oncegate::store
