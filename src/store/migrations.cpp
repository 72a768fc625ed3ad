#include "store/migrations.hpp"

#include <fmt/format.h>

namespace oncegate::store {

Result<void, Error> check_schema_version(int found, int known) {
    if (found == known || found == known + 1) return {};
    if (found == 0) return Error{"the store has no schema yet: run `oncegate migrate`"};
    const auto* advice = found < known ? "run `oncegate migrate`" : "upgrade to a newer oncegate release";
    return Error{
        fmt::format("the store has schema version {}, but this release requires version {}: {}", found, known, advice)};
}

}  // namespace oncegate::store
