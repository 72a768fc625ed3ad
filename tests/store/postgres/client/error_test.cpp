// Tests the classification of SQLSTATE codes (PostgreSQL manual, appendix A).
#include "store/postgres/client/error.hpp"

#include "support/catch.hpp"

namespace oncegate::store::postgres_client_error_test {
namespace {

struct Case {
    const char* sqlstate;
    RecoveryAction action;
    StoreError::Kind kind;
};

TEST_CASE("each SQLSTATE maps to a recovery action and a store error kind") {
    const Case cases[] = {
        {"40001", RecoveryAction::retry, StoreError::Kind::unreachable},
        {"40P01", RecoveryAction::retry, StoreError::Kind::unreachable},
        {"26000", RecoveryAction::retry, StoreError::Kind::unreachable},
        {"42P05", RecoveryAction::retry, StoreError::Kind::unreachable},
        {"57P01", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"57P03", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"25006", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"08006", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"22021", RecoveryAction::run_individually, StoreError::Kind::rejected},
        {"23514", RecoveryAction::run_individually, StoreError::Kind::rejected},
        {"54000", RecoveryAction::run_individually, StoreError::Kind::rejected},
        {"57014", RecoveryAction::fail, StoreError::Kind::timeout},
        {"55P03", RecoveryAction::fail, StoreError::Kind::timeout},
        {"42P01", RecoveryAction::fail, StoreError::Kind::unreachable},
        {"42501", RecoveryAction::fail, StoreError::Kind::unreachable},
        {"53100", RecoveryAction::fail, StoreError::Kind::unreachable},
        {"XX000", RecoveryAction::fail, StoreError::Kind::unreachable},
        {"", RecoveryAction::fail, StoreError::Kind::unreachable},
    };
    for (const auto& [sqlstate, action, kind] : cases) {
        CAPTURE(sqlstate);
        CHECK(recovery_action(sqlstate) == action);
        const auto error = to_store_error(PgError{sqlstate, "message"});
        CHECK(error.kind == kind);
        CHECK(error.certainty == StoreError::Certainty::not_applied);
        CHECK(error.detail.find("message") == 0);
    }
}

TEST_CASE("the error for a missing table suggests running oncegate migrate") {
    CHECK(to_store_error(PgError{"42P01", "no table"}).detail.find("oncegate migrate") != std::string::npos);
    CHECK(to_store_error(PgError{"42501", "permission denied"}).detail.find("oncegate migrate") == std::string::npos);
}

}  // namespace
}  // namespace oncegate::store::postgres_client_error_test
