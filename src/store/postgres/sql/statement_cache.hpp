#pragma once
// What this process knows of the generations of one database, shared by all its connections. Thread-safe.

#include <map>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {

/// The generations as they were when somebody last looked, and the statements for them. `statements` lives as long as
/// the PgViews it came from: prepared statements are known by the place of their text.
struct PgView {
    PgGenerations generations;
    const PgStatements* statements = nullptr;
};

class PgViews {
 public:
    explicit PgViews(PgNaming naming);

    /// Null before the first look.
    std::shared_ptr<const PgView> latest() const;

    /// What somebody has just read becomes the latest view.
    std::shared_ptr<const PgView> learn(const PgGenerations& generations);

    const std::string& generations_text() const { return generations_text_; }
    const std::string& withdrawn_text() const { return withdrawn_text_; }

 private:
    using Arrangement = std::pair<PgSlot, std::vector<PgSlot>>;

    PgNaming naming_;
    std::string generations_text_;
    std::string withdrawn_text_;
    mutable std::mutex mutex_;
    std::shared_ptr<const PgView> latest_;
    /// By which slot is current and which are older, never forgotten: the slots take turns, so there are only so many.
    std::map<Arrangement, std::unique_ptr<const PgStatements>> statements_;
};

}  // namespace oncegate::store
