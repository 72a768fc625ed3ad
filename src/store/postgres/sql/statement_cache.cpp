#include "store/postgres/sql/statement_cache.hpp"

namespace oncegate::store {

PgViews::PgViews(PgNaming naming)
    : naming_(std::move(naming)),
      generations_text_(generations_sql(naming_)),
      withdrawn_text_(withdrawn_sql(naming_)) {}

std::shared_ptr<const PgView> PgViews::latest() const {
    const std::lock_guard lock(mutex_);
    return latest_;
}

std::shared_ptr<const PgView> PgViews::learn(const PgGenerations& generations) {
    const std::lock_guard lock(mutex_);
    if (latest_ && latest_->generations == generations) return latest_;
    auto& statements = statements_[{generations.current, generations.older}];
    if (!statements) statements = std::make_unique<const PgStatements>(naming_, generations);
    latest_ = std::make_shared<const PgView>(PgView{generations, statements.get()});
    return latest_;
}

}  // namespace oncegate::store
