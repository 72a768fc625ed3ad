// What SQLSTATEs mean for operations (PostgreSQL manual, appendix A).
#include "store/postgres/client/error.hpp"

#include "support/catch.hpp"

namespace oncegate::store::postgres_client_error_test {
namespace {

struct Case {
    const char* sqlstate;
    RecoveryAction remedy;
    StoreError::Kind kind;
};

TEST_CASE("every class of error has its remedy and its fault") {
    const Case cases[] = {
        {"40001", RecoveryAction::retry, StoreError::Kind::unreachable},
        {"40P01", RecoveryAction::retry, StoreError::Kind::unreachable},
        {"26000", RecoveryAction::retry, StoreError::Kind::unreachable},
        {"42P05", RecoveryAction::retry, StoreError::Kind::unreachable},
        {"57P01", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"57P03", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"25006", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"08006", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"22021", RecoveryAction::run_singly, StoreError::Kind::refused},
        {"23514", RecoveryAction::run_singly, StoreError::Kind::refused},
        {"54000", RecoveryAction::run_singly, StoreError::Kind::refused},
        {"57014", RecoveryAction::give_up, StoreError::Kind::timeout},
        {"55P03", RecoveryAction::give_up, StoreError::Kind::timeout},
        {"42P01", RecoveryAction::give_up, StoreError::Kind::unreachable},
        {"42501", RecoveryAction::give_up, StoreError::Kind::unreachable},
        {"53100", RecoveryAction::give_up, StoreError::Kind::unreachable},
        {"XX000", RecoveryAction::give_up, StoreError::Kind::unreachable},
        {"", RecoveryAction::give_up, StoreError::Kind::unreachable},
    };
    for (const auto& [sqlstate, remedy, kind] : cases) {
        CAPTURE(sqlstate);
        CHECK(recovery_action(sqlstate) == remedy);
        const auto fault = to_store_error(PgError{sqlstate, "message"});
        CHECK(fault.kind == kind);
        CHECK(fault.certainty == StoreError::Certainty::not_applied);
        CHECK(fault.detail.find("message") == 0);
    }
}

TEST_CASE("a missing table says which command makes it") {
    CHECK(to_store_error(PgError{"42P01", "no table"}).detail.find("oncegate migrate") != std::string::npos);
    CHECK(to_store_error(PgError{"42501", "no right"}).detail.find("oncegate migrate") == std::string::npos);
}

}  // namespace
}  // namespace oncegate::store::postgres_client_error_test
