#pragma once
// Why an attempt ended or a message waits. The store has a column for each member of Cause. The text for operators is
// produced when a cause is shown, so it can be reworded.

#include <compare>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/enum_names.hpp"

namespace oncegate::core {

/// Records store the names.
BOOST_DEFINE_FIXED_ENUM_CLASS(CauseKind, std::uint8_t, none,
                              other,  ///< The note describes the cause, or this version does not know its name.

                              // Why the outcome of an attempt is unknown.
                              unreachable, pool_full, broken, timeout, status, grpc_status, lease_expired,
                              no_owner,  ///< Only shown, for a record in flight whose process has ended.
                              claim_failed, probe_pending, probe_failed,

                              // Why a finished record does not have the upstream's response.
                              no_store, too_large, superseded, resolved,

                              // Why a stored request is queued or is a dead letter.
                              waiting,  ///< The message waits for an earlier one of the same entity.
                              next_in_order, sending, no_effect, requeued, busy, backlog, route_missing, unreadable,
                              token_conflict, redelivered, resent,
                              order_check,  ///< Replaces `requeued` and `backlog` while needs_order_check() applies.
                              passed);

constexpr std::string_view spelling(CauseKind value, std::string_view identifier) {
    return value == CauseKind::none ? "" : identifier;
}

struct Cause {
    using Kind = CauseKind;
    Kind kind = Kind::none;
    int status = 0;  ///< The HTTP status for Kind::status, or the result of grpc_status_code() for Kind::grpc_status.
    std::string note = {};  ///< Free text that no decision reads, such as the reason that an operator gave.

    bool empty() const { return kind == Kind::none; }
    /// Returns true for a timeout in the proxy, in a gateway or in a gRPC server.
    bool is_timeout() const;
    /// Returns true if the attempt ended with a response.
    bool is_response() const { return kind == Kind::status || kind == Kind::grpc_status; }

    friend auto operator<=>(const Cause&, const Cause&) = default;
};

/// Returns the kind that has the name `name`, or Kind::other if none has.
Cause::Kind cause_kind(std::string_view name);

/// Returns a description for operators, such as "the upstream returned status 502". It is empty for Kind::none.
std::string cause_text(const Cause& cause);

}  // namespace oncegate::core
