// What an upstream that shares the database can say of its attempt in its own transaction (schema/003_requests): the
// answer of a key and the business change are one commit, or neither is there.
#include <string>

#include "core/record/attempt_token.hpp"
#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_upstream_sql_pgtest {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

/// What the database calls a refused attempt.
constexpr const char* refused = "OG001";

/// One session of an upstream, as any driver has it.
class UpstreamSession {
 public:
    explicit UpstreamSession(const std::string& user = "postgres") {
        auto url = PostgresServer::shared().url();
        url.replace(url.find("postgres@"), 8, user);
        handle_.reset(PQconnectdb(url.c_str()));
        REQUIRE(PQstatus(handle_.get()) == CONNECTION_OK);
        PQsetNoticeProcessor(
            handle_.get(), [](void*, const char*) {}, nullptr);
    }

    /// "" when it worked, else the SQLSTATE.
    std::string run(const std::string& sql) {
        result_.reset(PQexec(handle_.get(), sql.c_str()));
        const auto status = PQresultStatus(result_.get());
        if (status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK) return {};
        const char* state = PQresultErrorField(result_.get(), PG_DIAG_SQLSTATE);
        return state == nullptr ? "no answer" : state;
    }

    /// The first value of the first row; what went wrong instead.
    std::string value(const std::string& sql) {
        if (const auto state = run(sql); !state.empty()) return "SQLSTATE " + state;
        if (PQntuples(result_.get()) == 0) return "no row";
        return PQgetvalue(result_.get(), 0, 0);
    }

 private:
    store::PgConn handle_;
    store::PgResult result_;
};

std::string token_of(const store::Claim& claim, std::uint32_t attempt = 1) {
    return core::attempt_token(claim.id, claim.owner, attempt);
}

struct Shared {
    std::unique_ptr<StoreUnderTest> sut = make_store(Kind::postgres);
    Client client{sut->database()};
    UpstreamSession upstream;
    std::string schema = sut->schema();

    Shared() { REQUIRE(upstream.run("CREATE TABLE " + schema + ".business (paid text)").empty()); }

    std::string complete(const std::string& token, const std::string& body = "paid") const {
        return "SELECT " + schema + ".complete('" + token +
               "', 201, '[[\"X-Id\",\"1\"],[\"Set-Cookie\",\"a\"],[\"Set-Cookie\",\"b\"]]', '" + body + "')";
    }
    std::string pay() const { return "INSERT INTO " + schema + ".business VALUES ('once')"; }
    std::string payments() { return upstream.value("SELECT count(*) FROM " + schema + ".business"); }
    std::string turn() {
        return upstream.value("SELECT " + schema + ".turn_generation((SELECT max(number) FROM " + schema +
                              ".generations), clock_timestamp())");
    }
    /// A claim that takes an unknown record over.
    store::Claim take_over(const store::Claim& before) {
        REQUIRE(changed(client.mark_unknown(hold_of(before), "broke off")) == WriteResult::applied);
        auto claim = claim_of(before.id);
        claim.take_over_unknown = true;
        REQUIRE(claimed(client.claim(claim)).attempt == 2);
        return claim;
    }
};

TEST_CASE("an upstream's answer is recorded in the very commit of its business change", "[R57][R68]") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    claimed(store.client.claim(claim));

    REQUIRE(store.upstream.run("BEGIN").empty());
    REQUIRE(store.upstream.run(store.pay()).empty());
    REQUIRE(store.upstream.run(store.complete(token_of(claim))).empty());
    CHECK(found(store.client.lookup(claim.id)).state == State::in_flight);
    REQUIRE(store.upstream.run("COMMIT").empty());

    const auto record = found(store.client.lookup(claim.id));
    CHECK(record.state == State::completed);
    REQUIRE(record.response);
    CHECK(record.response->status == 201);
    CHECK(record.response->body == "paid");
    const auto& fields = record.response->fields;
    REQUIRE(fields.size() == 4);
    CHECK(fields[0] == http::FieldView{"X-Id", "1"});
    CHECK(fields[1] == http::FieldView{"Set-Cookie", "a"});
    CHECK(fields[2] == http::FieldView{"Set-Cookie", "b"});
    CHECK(fields[3].name == "Date");  // R79
    CHECK(store.upstream.value("SELECT committed_owner = owner FROM " + store.schema + ".records") == "t");
    CHECK(store.upstream.value("SELECT count(*) FROM " + store.schema + ".pending") == "0");

    // Whatever the proxy saw of this attempt, the committed answer stands.
    CHECK(changed(store.client.complete(completion_of(hold_of(claim), "something else"))) == WriteResult::committed);
    CHECK(changed(store.client.mark_unknown(hold_of(claim), "broke off")) == WriteResult::committed);
    CHECK(changed(store.client.release(hold_of(claim))) == WriteResult::committed);
    CHECK(found(store.client.lookup(claim.id)).response->body == "paid");
}

TEST_CASE("a business transaction that rolls back leaves the key as it was") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    claimed(store.client.claim(claim));
    REQUIRE(store.upstream.run("BEGIN").empty());
    REQUIRE(store.upstream.run(store.complete(token_of(claim))).empty());
    REQUIRE(store.upstream.run("ROLLBACK").empty());
    CHECK(found(store.client.lookup(claim.id)).state == State::in_flight);
    CHECK(changed(store.client.complete(completion_of(hold_of(claim), "by the proxy"))) == WriteResult::applied);
}

TEST_CASE("an attempt that was taken over cannot commit its business change", "[R66][R68]") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    claimed(store.client.claim(claim));

    SECTION("taken over before it says anything") {
        store.take_over(claim);
        REQUIRE(store.upstream.run("BEGIN").empty());
        REQUIRE(store.upstream.run(store.pay()).empty());
        CHECK(store.upstream.run(store.complete(token_of(claim))) == refused);
        store.upstream.run("COMMIT");
    }
    SECTION("taken over between its last word and its commit") {
        REQUIRE(store.upstream.run("BEGIN").empty());
        REQUIRE(store.upstream.run(store.pay()).empty());
        REQUIRE(store.upstream.run(store.complete(token_of(claim))).empty());
        store.take_over(claim);
        CHECK(store.upstream.run("COMMIT") == refused);
    }
    CHECK(store.payments() == "0");
    CHECK(found(store.client.lookup(claim.id)).state == State::in_flight);
}

TEST_CASE("a transaction that did its work twice commits once") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    claimed(store.client.claim(claim));
    for (const char* expected : {"", refused}) {
        store.upstream.run("BEGIN");
        store.upstream.run(store.pay());
        const auto said = store.upstream.run(store.complete(token_of(claim)));
        CHECK(said == expected);
        store.upstream.run("COMMIT");
    }
    CHECK(store.payments() == "1");
}

TEST_CASE("nobody waits for a long business transaction") {
    Shared store;
    auto claim = claim_of(id_of(1));
    claimed(store.client.claim(claim));
    REQUIRE(store.upstream.run("BEGIN").empty());
    REQUIRE(store.upstream.run(store.complete(token_of(claim))).empty());

    // The lease is renewed, other keys go on, generations turn: a statement that had to wait would wait for ever here.
    CHECK(changed(store.client.renew(hold_of(claim), 60s)) == WriteResult::applied);
    claimed(store.client.claim(claim_of(id_of(2))));
    UpstreamSession other;
    CHECK(other.value("SELECT " + store.schema + ".turn_generation(1, clock_timestamp())") == "t");
    CHECK(changed(store.client.renew(hold_of(claim), 60s)) == WriteResult::applied);

    REQUIRE(store.upstream.run("COMMIT").empty());
    CHECK(found(store.client.lookup(claim.id)).state == State::completed);
    CHECK(other.value("SELECT string_agg(slot::text, ',') FROM " + store.schema + ".records WHERE id = '\\x" +
                      base::to_hex(claim.id) + "'") == "1");
}

TEST_CASE("a transaction with a snapshot of its own is told to try again when the record moved on meanwhile") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    claimed(store.client.claim(claim));
    const std::string level = GENERATE("REPEATABLE READ", "SERIALIZABLE");
    REQUIRE(store.upstream.run("BEGIN ISOLATION LEVEL " + level).empty());
    REQUIRE(store.upstream.run(store.pay()).empty());
    REQUIRE(store.upstream.run(store.complete(token_of(claim))).empty());
    UpstreamSession other;
    REQUIRE(other.value("SELECT " + store.schema + ".turn_generation(1, clock_timestamp())") == "t");
    CHECK(store.upstream.run("COMMIT") == "40001");

    REQUIRE(store.upstream.run("BEGIN ISOLATION LEVEL " + level).empty());
    REQUIRE(store.upstream.run(store.pay()).empty());
    REQUIRE(store.upstream.run(store.complete(token_of(claim))).empty());
    CHECK(store.upstream.run("COMMIT").empty());
    CHECK(store.payments() == "1");
    CHECK(found(store.client.lookup(claim.id)).state == State::completed);
}

TEST_CASE("a role that may call the functions can do nothing else", "[R39]") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    const auto other = claim_of(id_of(2));
    claimed(store.client.claim(claim));
    claimed(store.client.claim(other));
    const auto role = "app_" + store.schema;
    REQUIRE(store.upstream.run("CREATE ROLE " + role + " LOGIN; GRANT USAGE ON SCHEMA " + store.schema + " TO " + role)
                .empty());

    UpstreamSession app(role);
    CHECK(app.run(store.complete(token_of(claim))) == "42501");  // not without the right
    for (const char* function : {"complete(text, integer, jsonb, bytea)", "checkpoint(text, text, jsonb)",
                                 "recovery_point(text)", "derived_key(text, text)"})
        REQUIRE(
            store.upstream.run("GRANT EXECUTE ON FUNCTION " + store.schema + "." + function + " TO " + role).empty());

    for (const char* table : {"records", "records_0", "responses_0", "chunks", "requests", "checkpoints", "pending",
                              "generations", "withdrawn"}) {
        CAPTURE(table);
        CHECK(app.run("SELECT * FROM " + store.schema + "." + table) == "42501");
        CHECK(app.run("TRUNCATE " + store.schema + "." + table) != "");
    }
    // Names of the caller's own do not lead the functions astray.
    REQUIRE(app.run("CREATE TEMP TABLE records (id bytea, owner bytea, attempt int, state int, created_at timestamptz);"
                    "CREATE TEMP TABLE pending (id bytea, owner bytea, attempt int, head bytea, body bytea)")
                .empty());
    REQUIRE(app.run(store.complete(token_of(claim))).empty());
    CHECK(found(store.client.lookup(claim.id)).state == State::completed);

    // The token is the only way in: altered in any place it is none.
    const auto good = token_of(other);
    for (std::size_t at = 0; at < good.size(); ++at) {
        auto bad = good;
        bad[at] = bad[at] == 'A' ? 'B' : 'A';
        CAPTURE(at);
        CHECK(app.run(store.complete(bad)) == refused);
    }
    for (const auto* bad : {"", "x", "'' OR true"})
        CHECK(app.run("SELECT " + store.schema + ".derived_key($$" + bad + "$$, 'x')") == refused);
    CHECK(app.run(store.complete(good)).empty());
    store.upstream.run("DROP OWNED BY " + role + "; DROP ROLE " + role);
}

TEST_CASE("a large committed body is read piece by piece") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    claimed(store.client.claim(claim));
    constexpr std::size_t piece_bytes = 262'144;
    const auto sql = "SELECT " + store.schema + ".complete('" + token_of(claim) +
                     "', 200, '{\"Content-Type\":\"text/plain\"}', convert_to(repeat('0123456789', 60000), 'UTF8'))";
    REQUIRE(store.upstream.run(sql) == "");
    const auto record = found(store.client.lookup(claim.id));
    REQUIRE(record.response);
    CHECK(record.response->body_bytes == 600'000);
    REQUIRE(record.response->chunks == 3);
    std::string body;
    for (std::uint32_t index = 0; index < 3; ++index) body += *piece(store.client.get_chunk(record, index));
    REQUIRE(body.size() == 600'000);
    CHECK(body.substr(piece_bytes - 4, 10) == "0123456789");
}

TEST_CASE("a checkpoint of one attempt is the next one's recovery point") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    const auto created_ms = claimed(store.client.claim(claim)).created_ms;
    const auto point = [&](const store::Claim& of, std::uint32_t attempt) {
        return store.upstream.value("SELECT name || ' ' || state::text FROM " + store.schema + ".recovery_point('" +
                                    token_of(of, attempt) + "')");
    };
    const auto reach = [&](const store::Claim& of, std::uint32_t attempt, const std::string& name) {
        return store.upstream.run("SELECT " + store.schema + ".checkpoint('" + token_of(of, attempt) + "', '" + name +
                                  "', '{\"ride\": 7}')");
    };
    CHECK(point(claim, 1) == "no row");
    REQUIRE(reach(claim, 1, "RIDE_CREATED").empty());
    CHECK(point(claim, 1) == "RIDE_CREATED {\"ride\": 7}");

    const auto next = store.take_over(claim);
    CHECK(reach(claim, 1, "CHARGE_CREATED") == refused);
    CHECK(point(next, 2) == "RIDE_CREATED {\"ride\": 7}");
    const auto from_proxy =
        run(store.client.io, store.client.store->execute(store::GetCheckpoint{claim.id, created_ms}));
    REQUIRE(from_proxy.has_value());
    REQUIRE(*from_proxy);
    CHECK((*from_proxy)->name == "RIDE_CREATED");

    const auto derived = [&](const store::Claim& of, std::uint32_t attempt, const char* name) {
        return store.upstream.value("SELECT " + store.schema + ".derived_key('" + token_of(of, attempt) + "', '" +
                                    name + "')");
    };
    const auto charge = derived(next, 2, "charge");
    CHECK(charge.size() == 36);
    CHECK(charge[14] == '8');
    CHECK(derived(next, 2, "charge") == charge);
    CHECK(derived(next, 2, "e-mail") != charge);
}

TEST_CASE("what HTTP cannot carry is refused before anything is written") {
    Shared store;
    const auto claim = claim_of(id_of(1));
    claimed(store.client.claim(claim));
    const auto with = [&](const std::string& arguments) {
        return store.upstream.run("SELECT " + store.schema + ".complete('" + token_of(claim) + "', " + arguments + ")");
    };
    CHECK(with("100, '[]', ''") == "22023");
    CHECK(with("600, '[]', ''") == "22023");
    CHECK(with("204, '[]', 'x'") == "22023");
    CHECK(with("200, '[[\"a b\", \"x\"]]', ''") == "22023");
    CHECK(with("200, '[[\"X\", \"a\\r\\nSet-Cookie: b\"]]', ''") == "22023");
    CHECK(with("200, '[\"X\"]', ''") == "22023");
    CHECK(found(store.client.lookup(claim.id)).state == State::in_flight);
    // What frames a message or belongs to a connection is the proxy's to make.
    CHECK(with("200, '{\"Content-Length\": \"99\", \"Connection\": \"close\", \"Date\": \"Thu, 01 Jan 1970 00:00:00 "
               "GMT\"}', ''")
              .empty());
    const auto fields = found(store.client.lookup(claim.id)).response->fields;
    REQUIRE(fields.size() == 1);
    CHECK(fields[0] == http::FieldView{"Date", "Thu, 01 Jan 1970 00:00:00 GMT"});
}

}  // namespace
}  // namespace oncegate::test::postgres_upstream_sql_pgtest
