#include "idempotency/probe.hpp"

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "core/key/canonical.hpp"
#include "core/record/probe.hpp"
#include "idempotency/store_call.hpp"
#include "proxy/filters/forward_auth.hpp"
#include "proxy/subrequest.hpp"
#include "routing/relations.hpp"

namespace oncegate::idempotency {

namespace {

struct ProbeResponse {
    core::ProbeResult result = core::ProbeResult::inconclusive;
    codec::BufferedResponse response;  ///< The response to record if the result is `done`.
    std::string cause = {};            ///< Explains an inconclusive result to operators.
};

ProbeResponse inconclusive(std::string cause) { return {core::ProbeResult::inconclusive, {}, std::move(cause)}; }

/// Sends the probe for one form of the key. `original` describes the first attempt.
Task<ProbeResponse> send_probe(const proxy::RequestContext& request, std::string_view key, const core::Record& record,
                               const core::RequestSummary& original) {
    const auto& rule = request.route.policy->ask;
    const auto probe = core::make_probe(rule, key, original);
    if (!probe) co_return inconclusive("probe not sent because " + probe.error().message);
    if (rule.post && core::omits_parameter(request.route.policy->key, *probe, request.head().target))
        co_return inconclusive("probe not sent because the request has a query parameter that ask.get lacks");

    // The client may receive the probe's response, so it must be allowed to request the same URL itself.
    auto get = proxy::route_subrequest(request, probe->target);
    if (!get || !routing::has_edits_of(get->route, request.route, probe->target))
        co_return inconclusive("probe not sent because no suitable route accepts its GET; run oncegate check");
    auto head = proxy::make_subrequest(request, probe->target);
    for (const auto field : request.head().fields) {
        const bool selects_target =
            core::is_operation_header(field.name) || base::iequals(field.name, "Content-Profile");
        if (rule.post && selects_target && !head.fields.find(field.name))
            co_return inconclusive(fmt::format("probe not sent because a GET cannot have the header {}", field.name));
    }
    if (!rule.result.empty()) {
        head.fields.set("Accept", "application/json");
        head.fields.set("Accept-Encoding", "identity");
    }
    head.fields.set("Cache-Control", "no-cache");
    const auto authorized = co_await proxy::authorize(*get, probe->target);
    if (!authorized)
        co_return inconclusive("probe not sent because authorization failed for the URL configured in ask.get");
    get->edit_request(head.fields);
    auto response = co_await proxy::subrequest(request, std::move(head));
    if (!response) co_return inconclusive(response.error().message);
    // The request may have waited for the upstream, so it can have been sent as late as the end of its lease.
    const std::chrono::milliseconds age(std::max<std::int64_t>(record.now_ms - record.lease_until_ms, 0));
    auto result = core::classify_probe(rule, response->head.status, age);
    if (result == core::ProbeResult::inconclusive)
        co_return inconclusive(fmt::format("status {}", response->head.status));
    if (!rule.result.empty()) {
        auto selected = core::select_probe_result(rule, probe->identifier, response->head.fields, response->body);
        if (!selected) co_return inconclusive(selected.error().message);
        if (selected->empty()) result = core::classify_absence(rule, age);
        response->body = std::move(*selected);
        core::describe_probe_result(response->head.fields);
    }
    if (&get->route != &request.route) get->edit_response(response->head);
    co_return ProbeResponse{result, std::move(*response)};
}

/// Sends the probes of core::plan_probes(), and returns their combined result.
Task<ProbeResponse> probe_outcome(store::Store& store, const KeyedRequest& keyed, const core::Record& record) {
    const auto& rule = keyed.request.route.policy->ask;
    // `record` may lack the summary, and the retry's labels and spelling can differ from those of the first attempt.
    const auto found = co_await lookup(keyed.request, store, record.id);
    const bool is_same = found && *found && (*found)->created_ms == record.created_ms;
    const auto summary = is_same ? core::decode_summary((*found)->summary) : std::nullopt;
    if (!summary && rule.post) co_return inconclusive("probe not sent because the record's labels cannot be read");
    const auto original = summary.value_or(core::RequestSummary());
    const auto plan = core::plan_probes(rule, keyed.identity.key, original.key_spelling, keyed.identity.spelling);
    ProbeResponse last;
    for (const auto& key : plan.keys) {
        last = co_await send_probe(keyed.request, key, record, original);
        if (last.result == core::ProbeResult::done || last.result == core::ProbeResult::inconclusive) co_return last;
    }
    if (!plan.proves_absence) co_return inconclusive("the first attempt may have spelled the key differently");
    co_return last;
}

}  // namespace

Task<std::optional<Reply>> resolve_by_probe(const KeyedRequest& keyed, Attempt& attempt,
                                            const core::OwnRecord& record) {
    base::require(attempt.claim().took_over(), "a probe needs the claim of the record that it resolves");
    auto& request = keyed.request;
    auto probe = co_await probe_outcome(attempt.engine().store, keyed, *record);
    if (probe.result == core::ProbeResult::done) {
        auto result = UpstreamResult::buffered(request, std::move(probe.response));
        result.is_probe_result = true;
        const auto finished = co_await attempt.finish(request, result);
        co_return reply_for(request, result, finished);
    }
    const bool not_done = probe.result == core::ProbeResult::not_done;
    Ending ending = Release();
    if (probe.result == core::ProbeResult::not_yet) {
        ending = GiveBack{{core::Cause::Kind::probe_pending}};
    } else if (!not_done) {
        request.process.log.warn_throttled("outcome probe to upstream " + request.upstream().name,
                                           fmt::format("outcome is still unknown: {}", probe.cause));
        ending = GiveBack{{.kind = core::Cause::Kind::probe_failed, .note = probe.cause}};
    }
    const auto written = co_await attempt.end(request, std::move(ending));
    if (!not_done || written != Finished::Write::applied)
        co_return keyed.rejection(core::ProblemKind::outcome_unknown, &*record);
    ++request.metrics().takeovers;
    co_return std::nullopt;
}

}  // namespace oncegate::idempotency
