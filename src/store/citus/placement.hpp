#pragma once
// The partitions of a store on a Citus cluster, and the nodes that hold them. The placement is only a hint: Citus
// forwards a statement that reaches another node.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "store/postgres/client/handles.hpp"
#include "store/postgres/client/short_id.hpp"

namespace oncegate::store {

enum class NodeAccess : std::uint8_t { direct, through_coordinator, unavailable };

/// A node that holds partitions, and the result of its last probe. Thread-safe.
class Node {
 public:
    Node(std::string node_host, std::string node_port, std::string node_database)
        : host(std::move(node_host)), port(std::move(node_port)), database(std::move(node_database)) {}

    /// Returns HOST:PORT, or "coordinator".
    std::string name() const { return host.empty() ? "coordinator" : host + ':' + port; }

    NodeAccess access() const { return access_; }
    /// Returns why the access is not direct.
    std::string reason() const;
    void set_access(NodeAccess access, std::string reason);

    const std::string host;  ///< Empty for the coordinator, which is reached with the store URL.
    const std::string port;
    const std::string database;
    /// When the server started, as read through the coordinator, or 0. A direct connection must report the same time,
    /// because from this host the address could lead to a former primary or to a copy of the cluster.
    std::atomic<std::int64_t> started_at = 0;

 private:
    std::atomic<NodeAccess> access_ = NodeAccess::through_coordinator;
    mutable std::mutex mutex_;
    std::string reason_;
};

/// Returns the partition of a record or entity. Stored records depend on this rule.
inline std::size_t partition_of(const core::RecordId& id, std::size_t partitions) {
    return (id[short_id_hash_offset] * 256U + id[short_id_hash_offset + 1]) % partitions;
}

/// Returns an ID for which partition_of() returns `partition`.
inline core::RecordId id_in_partition(std::size_t partition) {
    core::RecordId id{};
    id[short_id_hash_offset] = static_cast<std::uint8_t>(partition / 256);
    id[short_id_hash_offset + 1] = static_cast<std::uint8_t>(partition % 256);
    return id;
}

/// Both vectors have one element for each partition, and are never empty. The schemas of a store do not change.
struct Placement {
    std::vector<std::string> schemas;
    std::vector<std::shared_ptr<Node>> nodes;
    friend bool operator==(const Placement&, const Placement&) = default;
};

/// The latest placement of a database. Thread-safe.
class SharedPlacement {
 public:
    /// Returns null unless the store is known to have partitions.
    std::shared_ptr<const Placement> get() const;

    /// Applies the result of list_partitions.sql, in text or binary format. A node that remains keeps its state, and
    /// get() returns the same pointer as before if nothing has changed.
    void update(const PgResult& rows);

 private:
    std::atomic<bool> is_set_ = false;  ///< Avoids the lock for a single server.
    mutable std::mutex mutex_;
    std::shared_ptr<const Placement> placement_;
};

}  // namespace oncegate::store
