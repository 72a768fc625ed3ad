// W3C Trace Context: whose word counts, what is made where there is none, and what the next party reads.

#include "telemetry/trace_context.hpp"

#include "support/catch.hpp"

namespace trace_context_test {

using namespace oncegate;
using telemetry::Tracing;

namespace {

const std::string trace = "4bf92f3577b34da6a3ce929d0e0e4736";
const std::string caller = "00f067aa0ba902b7";
const std::string sampled = "00-" + trace + "-" + caller + "-01";
const std::string not_sampled = "00-" + trace + "-" + caller + "-00";

std::optional<config::Tracing> share(double sample) {
    config::Tracing wanted;
    wanted.sample = sample;
    return wanted;
}

Tracing begun(const http::Fields& fields, const std::optional<config::Tracing>& wanted) {
    return telemetry::begin_trace(fields, wanted);
}

std::string handed_on(const Tracing& tracing, http::Fields fields) {
    telemetry::inject_trace(tracing, telemetry::child_number(telemetry::Dependency::upstream, 0), fields);
    CHECK(fields.count("traceparent") == 1);
    return std::string(fields.find("traceparent").value_or(""));
}

}  // namespace

TEST_CASE("a traceparent is read as the recommendation has it") {
    const auto read = telemetry::read_traceparent(sampled);
    REQUIRE(read);
    CHECK(read->trace == trace);
    CHECK(read->span == caller);
    CHECK(read->sampled == true);
    CHECK(telemetry::read_traceparent(not_sampled)->sampled == false);
    // Only the last bit says "sampled"; a later version may go on behind the flags.
    CHECK(telemetry::read_traceparent("00-" + trace + "-" + caller + "-fe")->sampled == false);
    CHECK(telemetry::read_traceparent("cc-" + trace + "-" + caller + "-01-what-the-future-will-be"));
}

TEST_CASE("what is no traceparent counts for nothing") {
    const std::string zeros(32, '0');
    const auto wrong = {std::string(),
                        "00-" + trace + "-" + caller,
                        "00-" + zeros + "-" + caller + "-01",
                        "00-" + trace + "-" + zeros.substr(16) + "-01",
                        "ff-" + trace + "-" + caller + "-01",
                        "00-" + trace + "-" + caller + "-01-more",
                        "cc-" + trace + "-" + caller + "-01more",
                        "00-4BF92F3577B34DA6A3CE929D0E0E4736-" + caller + "-01",
                        "00-" + trace + "-" + caller + "-0x"};
    for (const auto& value : wrong) {
        CAPTURE(value);
        CHECK_FALSE(telemetry::read_traceparent(value));
    }
}

TEST_CASE("the caller's decision holds whatever the share, and the share decides where there is none") {
    CHECK(begun({{"traceparent", sampled}}, share(0)).sampling == Tracing::Sampling::sampled);
    CHECK(begun({{"traceparent", not_sampled}}, share(1)).sampling == Tracing::Sampling::not_sampled);
    CHECK(begun({{"traceparent", sampled}}, std::nullopt).sampling == Tracing::Sampling::off);
    CHECK(begun({}, share(0)).sampling == Tracing::Sampling::not_sampled);
    int told = 0;
    for (int i = 0; i < 4000; ++i) {
        CHECK(begun({}, share(1)).sampling == Tracing::Sampling::sampled);
        if (begun({}, share(0.25)).sampling == Tracing::Sampling::sampled) ++told;
    }
    CHECK(told > 800);  // seven standard deviations off would be 808
    CHECK(told < 1200);
}

TEST_CASE("a told trace goes on from a span of the proxy's own") {
    const http::Fields received{{"traceparent", sampled}, {"tracestate", "a=b"}};  // parent lies in them
    const auto tracing = begun(received, share(1));
    CHECK(tracing.span.trace() == trace);
    CHECK(tracing.parent == caller);
    CHECK(tracing.span.span().size() == 16);
    const auto told = handed_on(tracing, {{"traceparent", sampled}});
    const auto next = telemetry::read_traceparent(told);
    REQUIRE(next);
    CHECK(next->trace == trace);
    CHECK(next->span == tracing.span.child(0x20).span());
    CHECK(next->span != caller);
    CHECK(next->span != tracing.span.span());
    CHECK(next->sampled == true);
}

TEST_CASE("a trace that is not told of passes through untouched") {
    for (const auto& wanted : {std::optional<config::Tracing>(), share(1)}) {
        const auto tracing = begun({{"traceparent", not_sampled}}, wanted);
        CHECK(handed_on(tracing, {{"traceparent", not_sampled}}) == not_sampled);
    }
}

TEST_CASE("a trace begins here when the caller has none") {
    http::Fields fields{{"traceparent", "00-nonsense"}, {"tracestate", "a=b"}};
    const auto tracing = begun(fields, std::nullopt);
    CHECK(tracing.parent.empty());
    telemetry::inject_trace(tracing, 0, fields);
    const auto made = telemetry::read_traceparent(fields.find("traceparent").value_or(""));
    REQUIRE(made);
    CHECK(made->trace == tracing.span.trace());
    CHECK(made->sampled == true);
    CHECK_FALSE(fields.contains("tracestate"));  // it was about another trace
    CHECK(telemetry::read_traceparent(handed_on(begun({}, share(0)), {}))->sampled == false);
}

}  // namespace trace_context_test
