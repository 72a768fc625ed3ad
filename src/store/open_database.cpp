// Selects the database driver for a store URL.

#include <stdexcept>
#include <string_view>

#include "base/clock.hpp"
#include "store/backend.hpp"
#include "store/postgres/client/conninfo.hpp"
#include "store/postgres/database.hpp"
#include "store/sqlite/database.hpp"

namespace oncegate::store {
namespace {

constexpr std::string_view sqlite_scheme = "sqlite:";

}  // namespace

std::string sqlite_path(std::string_view url) {
    auto path = url.substr(sqlite_scheme.size());
    if (path.starts_with("///")) path.remove_prefix(2);
    if (path.empty() || path.starts_with("//"))
        throw std::invalid_argument(
            "the store URL must contain a file path, such as sqlite:/var/lib/oncegate/oncegate.db");
    if (path.starts_with(":memory:"))
        throw std::invalid_argument(
            "sqlite::memory: is not supported because a restart would lose all keys; use a file");
    return std::string(path);
}

bool is_postgres(std::string_view url) { return url.starts_with("postgresql://") || url.starts_with("postgres://"); }

bool same_database(const std::string& left, const std::string& right) {
    if (left == right) return true;
    return is_postgres(left) && is_postgres(right) && equal_ignoring_password(left, right);
}

std::unique_ptr<Database> open_database(const DatabaseOptions& options) {
    const std::string_view url = options.url;
    if (url.starts_with(sqlite_scheme))
        return open_sqlite_database(sqlite_path(url), options.timeout, base::unix_time_ms);
    if (is_postgres(url)) return open_postgres_database(options);
    if (url == "none") throw std::invalid_argument("there is no database because store.url is none");
    throw std::invalid_argument("the store URL must start with sqlite: or postgresql://");
}

}  // namespace oncegate::store
