#include "store/citus/placement.hpp"

#include <algorithm>

#include "store/postgres/rows.hpp"

namespace oncegate::store {

std::string Node::reason() const {
    const std::lock_guard lock(mutex_);
    return reason_;
}

void Node::set_access(NodeAccess access, std::string reason) {
    const std::lock_guard lock(mutex_);
    reason_ = std::move(reason);
    access_ = access;
}

std::shared_ptr<const Placement> SharedPlacement::get() const {
    if (!is_set_) return nullptr;
    const std::lock_guard lock(mutex_);
    return placement_;
}

void SharedPlacement::update(const PgResult& rows) {
    const std::lock_guard lock(mutex_);
    auto known = placement_ ? placement_->nodes : std::vector<std::shared_ptr<Node>>();
    auto next = std::make_shared<Placement>();
    for (auto row : pg_rows(rows)) {
        next->schemas.push_back(row.text());
        const auto host = row.text();
        const auto port = row.text();
        auto node =
            std::ranges::find_if(known, [&](const auto& old) { return old->host == host && old->port == port; });
        if (node == known.end()) node = known.insert(known.end(), std::make_shared<Node>(host, port, row.text()));
        next->nodes.push_back(*node);
    }
    if (placement_ && *placement_ == *next) return;
    is_set_ = !next->schemas.empty();
    placement_ = is_set_ ? next : nullptr;
}

}  // namespace oncegate::store
