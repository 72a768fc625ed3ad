#include "store/backend.hpp"

namespace oncegate::store {

void Database::refuse_if_incompatible(const StoreError& error) {
    if (error.kind != StoreError::Kind::incompatible) return;
    const std::lock_guard lock(refusal_mutex_);
    refusal_reason_ = error.detail;
    is_refused_ = true;
}

std::optional<StoreError> Database::refusal() const {
    if (!is_refused_) return std::nullopt;
    const std::lock_guard lock(refusal_mutex_);
    return not_applied(StoreError::Kind::incompatible, refusal_reason_);
}

Result<void, Error> Database::update_refusal(const StoreResult<void>& result) {
    if (!result) {
        refuse_if_incompatible(result.error());
        return Error{result.error().detail};
    }
    is_refused_ = false;
    return {};
}

}  // namespace oncegate::store
