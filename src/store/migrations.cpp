#include "store/migrations.hpp"

#include <fmt/format.h>

namespace oncegate::store {

bool needs_migration(int found, std::span<const Migration> migrations) {
    return found == 0 || (found >= migrations.front().version && found < migrations.back().version);
}

Result<void, Error> check_schema_version(int found, std::span<const Migration> migrations) {
    const int known = migrations.back().version;
    if (found == known || found == known + 1) return {};
    if (found == 0) return Error{"the store has no schema yet: run `oncegate migrate`"};
    if (found < migrations.front().version)
        return Error{fmt::format("the store has schema version {} from a development build: use a new store", found)};
    const auto* advice = found < known ? "run `oncegate migrate`" : "upgrade to a newer oncegate release";
    return Error{
        fmt::format("the store has schema version {}, but this release requires version {}: {}", found, known, advice)};
}

}  // namespace oncegate::store
