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
        {"40001", RecoveryAction::retry, StoreError::Kind::locked},
        {"40P01", RecoveryAction::retry, StoreError::Kind::locked},
        {"26000", RecoveryAction::retry, StoreError::Kind::locked},
        {"42P05", RecoveryAction::retry, StoreError::Kind::locked},
        {"57P01", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"57P03", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"25006", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"08006", RecoveryAction::reconnect, StoreError::Kind::unreachable},
        {"22021", RecoveryAction::run_individually, StoreError::Kind::rejected},
        {"23514", RecoveryAction::run_individually, StoreError::Kind::rejected},
        {"54000", RecoveryAction::run_individually, StoreError::Kind::rejected},
        {"57014", RecoveryAction::fail, StoreError::Kind::timeout},
        {"55P03", RecoveryAction::find_locked, StoreError::Kind::locked},
        {"42P01", RecoveryAction::fail, StoreError::Kind::incompatible},
        {"42P10", RecoveryAction::fail, StoreError::Kind::incompatible},
        {"0A000", RecoveryAction::fail, StoreError::Kind::incompatible},
        {"OG002", RecoveryAction::fail, StoreError::Kind::incompatible},
        {"42501", RecoveryAction::fail, StoreError::Kind::unreachable},
        {"53100", RecoveryAction::fail, StoreError::Kind::unreachable},
        {"XX000", RecoveryAction::fail, StoreError::Kind::unreachable},
        {"", RecoveryAction::fail, StoreError::Kind::unreachable},
    };
    for (const auto& [sqlstate, action, kind] : cases) {
        CAPTURE(sqlstate);
        CHECK(recovery_action(PgError{sqlstate, "message"}) == action);
        const auto error = to_store_error(PgError{sqlstate, "message"});
        CHECK(error.kind == kind);
        CHECK(error.certainty == StoreError::Certainty::not_applied);
        CHECK(error.detail.find("message") == 0);
    }
}

TEST_CASE("an error after a possible commit is neither retried nor reported as not applied") {
    for (const char* sqlstate : {"08006", "57P01", "40P01", "57014", "01000", "XX000"}) {
        CAPTURE(sqlstate);
        const PgError error{sqlstate, "message", true};
        CHECK(recovery_action(error) == RecoveryAction::fail);
        CHECK(to_store_error(error).certainty == StoreError::Certainty::uncertain);
    }
}

TEST_CASE("a missing shard is retried, but a new schema version in a partition refuses the store") {
    CHECK(to_store_error(PgError{"42P01", "no shard", false, false, true}).kind == StoreError::Kind::locked);
    CHECK(to_store_error(PgError{"55000", "a view", false, false, true}).kind == StoreError::Kind::locked);
    CHECK(to_store_error(PgError{"OG002", "version", false, false, true}).kind == StoreError::Kind::incompatible);
}

TEST_CASE("an error advises a restore only if an object is missing from a schema that the role can use") {
    const auto advises_restore = [](const char* sqlstate, std::optional<bool> may_use_schema) {
        PgError error{sqlstate, "message"};
        if (reports_missing_object(error)) error.may_use_schema = may_use_schema;
        return to_store_error(error).detail.find("restore it from a backup") != std::string::npos;
    };
    for (const char* sqlstate : {"3F000", "42P01", "42703", "42P10", "42883", "42704"}) {
        CAPTURE(sqlstate);
        CHECK(advises_restore(sqlstate, true));
        CHECK_FALSE(advises_restore(sqlstate, false));
        CHECK_FALSE(advises_restore(sqlstate, std::nullopt));
    }
    for (const char* sqlstate : {"42501", "42804", "0A000", "OG002", "26000"}) {
        CAPTURE(sqlstate);
        CHECK_FALSE(advises_restore(sqlstate, true));
    }
}

TEST_CASE("an outdated prepared statement is retried, and never makes the instance refuse the store") {
    const PgError error{"0A000", "cached plan must not change result type", false, true};
    CHECK(recovery_action(error) == RecoveryAction::retry);
    CHECK(to_store_error(error).kind == StoreError::Kind::locked);
}

TEST_CASE("a server that is starting, full or not yet promoted is worth waiting for") {
    for (const char* message : {"FATAL:  57P03: the database system is starting up",
                                "FATAL:  53300: sorry, too many clients already", "server is in hot standby mode"})
        CHECK_FALSE(is_permanent_connection_error(message));
    CHECK(is_permanent_connection_error("FATAL:  28000: no pg_hba.conf entry for host"));
}

TEST_CASE("a refusal for too many connections is recognized from PostgreSQL, PgBouncer and Supavisor") {
    for (const char* message : {"FATAL:  53300: sorry, too many clients already",
                                "FATAL:  08P01: no more connections allowed (max_client_conn)",
                                "FATAL:  XX000: Max client connections reached",
                                "FATAL:  XX000: (EMAXCONN) max client connections reached, limit: 28",
                                "FATAL:  XX000: (EMAXCONNSESSION) max clients reached in session mode"}) {
        CAPTURE(message);
        CHECK(is_connection_limit_error(message));
        CHECK_FALSE(is_permanent_connection_error(message));
    }
}

TEST_CASE("another internal error or a quoted name is not a refusal for too many connections") {
    CHECK_FALSE(is_connection_limit_error("FATAL:  XX000: Tenant or user not found"));
    CHECK_FALSE(is_connection_limit_error(R"(FATAL:  3D000: database "max clients reached" does not exist)"));
}

TEST_CASE("a quoted name does not make a connection error permanent") {
    const std::string server = R"(connection to server at "certificate-db" (127.0.0.1), port 5432 failed: )";
    CHECK_FALSE(is_permanent_connection_error(server + "Connection refused"));
    CHECK_FALSE(is_permanent_connection_error(R"(cannot resolve the host name "certificate-db": Host not found)"));
    CHECK(is_permanent_connection_error(server + "SSL error: certificate verify failed"));
}

}  // namespace
}  // namespace oncegate::store::postgres_client_error_test
