// Tests the limits of each rule that compares records with a service's export.
#include "core/export/settlement.hpp"

#include "core/export/endpoint.hpp"
#include "support/catch.hpp"

namespace oncegate::core::settlement_test {
namespace {

using enum Verdict;
using Kind = ListedRecord::Kind;
using Verdicts = std::vector<Verdict>;

constexpr std::int64_t minute = 60'000, hour = 60 * minute, crash = 1000 * hour;

ListedRecord blocked(const std::string& label, std::int64_t time = crash, const std::string& endpoint = "POST /pay") {
    return {Kind::blocked, endpoint, label, time};
}

ListedRecord responded(const std::string& label, std::int64_t time, unsigned status = 201) {
    return {Kind::responded, "POST /pay", label, time, time + 1, status, status >= 500};
}

/// Starts with a success and its line, which show that the export covers the crash.
struct Case {
    std::vector<ListedRecord> records{responded("done", crash - minute)};
    std::vector<ExportLine> lines{{"done", crash - minute}};
    SettlementQuery query{.since_ms = crash - hour, .exported_ms = crash + 5 * minute};

    Settlement result() const { return settle(lines, records, query); }

    Verdicts verdicts() const {
        Verdicts all;
        for (const auto& finding : result().findings) all.push_back(finding.verdict);
        return all;
    }
};

TEST_CASE("an endpoint has a star for each segment with a digit, and no empty segment") {
    CHECK(endpoint_of("POST", "/orders/17/pay") == "POST /orders/*/pay");
    CHECK(endpoint_of("PATCH", "/v1//orders/ord_a7/") == "PATCH /*/orders/*");
    CHECK(endpoint_of("POST", "/") == "POST /");
    CHECK(endpoint_of("POST", "/" + std::string(255, 'a')).empty());
}

TEST_CASE("only braces in the operator's endpoint stand for a segment without a digit") {
    Case test;
    test.records = {blocked("a", crash, "POST /pay/*"), blocked("b", crash, "POST /pay/abc"),
                    blocked("c", crash, "PUT /pay/*"), blocked("d", crash, "POST /pay/*/refund"), blocked("e")};
    CHECK(test.result().needs_endpoint);
    test.query.endpoint = "POST /pay/*";
    CHECK(test.verdicts().size() == 1);
    test.query.endpoint = "POST /pay/{id}";
    CHECK(test.verdicts().size() == 2);
    CHECK(test.result().other_endpoints.size() == 3);
}

TEST_CASE("a line resolves a record from five seconds before it to ten minutes after it") {
    const auto [delay, verdict] = GENERATE(table<std::int64_t, Verdict>(
        {{-5001, older_line}, {-5000, executed}, {10 * minute, executed}, {10 * minute + 1, later_line}}));
    Case test;
    test.records.push_back(blocked("a"));
    test.lines.push_back({"a", crash + delay});
    CHECK(test.verdicts() == Verdicts{verdict});
}

TEST_CASE("a success that may be missing from the export does not account for another spelling of a label") {
    Case test;
    test.query.since_ms = crash - 2 * minute;
    test.query.exported_ms = crash + 2000;
    test.records.push_back(blocked("INV-7"));
    test.lines.push_back({"inv-7", crash});
    REQUIRE(test.verdicts() == Verdicts{similar_line});
    auto& success = test.records.emplace_back(responded("inv-7", crash + 1000));
    REQUIRE(test.verdicts() == Verdicts{not_executed});

    SECTION("it began after the export") { success = responded("inv-7", crash + 3000); }
    SECTION("it was still running") { success.completed_ms = crash + 3000; }
    SECTION("it precedes the period") { success = responded("inv-7", crash - 3 * minute); }
    SECTION("the line is too old for it") {
        test.query.exported_ms = crash + 2 * minute;
        success = responded("inv-7", crash + minute);
    }
    CHECK(test.verdicts() == Verdicts{similar_line});
}

TEST_CASE("an older line with the label does not prevent a resolution, but a later one does") {
    Case test;
    test.records.push_back(blocked("a"));
    test.lines.insert(test.lines.end(), {{"a", crash}, {"a", crash - 2 * hour}});
    REQUIRE(test.verdicts() == Verdicts{executed});
    CHECK(test.result().findings[0].line == 1);
    test.lines.push_back({"a", crash + hour});
    CHECK(test.verdicts() == Verdicts{several_lines});
}

TEST_CASE("a line that also fits a record shortly before the period resolves nothing") {
    Case test;
    test.query.since_ms = crash;
    test.records.insert(test.records.end(), {blocked("a"), blocked("a", crash - 9 * minute)});
    test.lines.push_back({"a", crash + minute});
    CHECK(test.verdicts() == Verdicts{earlier_record});
    CHECK(test.result().older == 1);
    test.lines.back().time_ms += 1;
    CHECK(test.verdicts() == Verdicts{executed});
}

TEST_CASE("a release needs a line that is older than the record, and a record that has its line") {
    Case test;
    test.records = {blocked("a"), blocked("b", crash + 1)};
    test.lines = {{"x", crash - 5000}};
    CHECK(test.verdicts() == Verdicts{before_export, unmatched_export});
    test.lines.push_back({"a", crash});
    CHECK(test.verdicts() == Verdicts{executed, not_executed});
}

TEST_CASE("an earlier success needs a line with its label and its time") {
    Case test;
    test.records.push_back(blocked("a"));
    test.lines[0].time_ms += GENERATE(-hour, 20 * minute);
    REQUIRE(test.result().missing.size() == 1);
    CHECK(test.result().missing[0].line == 0U);
    CHECK(test.verdicts().empty());
}

TEST_CASE("a success can have executed at any time until its completion") {
    Case test;
    test.records.insert(test.records.end(), {responded("retried", crash - 50 * minute), blocked("a")});
    test.records[1].completed_ms = crash;
    test.lines.push_back({"retried", crash});
    CHECK(test.verdicts() == Verdicts{not_executed});
}

TEST_CASE("an export that ends near the crash must have the successes that are much older than its query") {
    Case test;
    test.records.insert(test.records.end(), {blocked("a"), responded("later", crash + 20 * minute)});
    test.query.exported_ms = crash + 30 * minute;
    CHECK(test.verdicts() == Verdicts{not_executed});
    test.query.exported_ms += 1;
    CHECK(test.result().missing.size() == 1);
    test.lines.push_back({"x", crash + 10 * minute});
    CHECK(test.verdicts() == Verdicts{not_executed});
}

TEST_CASE("a recorded error prevents the resolution of a blocked record with its label, but not the release") {
    Case test;
    test.records.insert(test.records.end(), {responded("a", crash - 1000, 500), blocked("a")});
    CHECK(test.verdicts() == Verdicts{not_executed});
    test.query.status = "500";
    CHECK(test.verdicts() == Verdicts{shared_label});
    test.query.status = "";
    test.lines.push_back({"a", crash});
    CHECK(test.verdicts() == Verdicts{shared_label});
}

TEST_CASE("an error that was recorded after the export is not released") {
    Case test;
    test.query.status = "5xx";
    test.records.insert(test.records.end(), {responded("a", crash, 503), responded("b", crash + 1, 500)});
    test.records.back().completed_ms = test.query.exported_ms + 1;
    CHECK(test.verdicts() == Verdicts{not_executed, after_export});
    CHECK_FALSE(test.result().can_release_period);
}

TEST_CASE("a record whose endpoint is not known is ambiguous, and can share its label with any other") {
    Case test;
    test.records.insert(test.records.end(), {blocked("a"), blocked("a", crash + 1, "")});
    CHECK(test.verdicts() == Verdicts{shared_label, no_endpoint});
}

}  // namespace
}  // namespace oncegate::core::settlement_test
