#include "observe/observer.hpp"

#include <boost/container_hash/hash.hpp>
#include <boost/endian/conversion.hpp>
#include <utility>

#include "core/credentials/binding.hpp"
#include "core/credentials/names.hpp"
#include "core/key/canonical.hpp"
#include "core/key/syntax.hpp"
#include "http/form/multipart.hpp"
#include "http/target.hpp"

namespace oncegate::observe {

namespace {

// A collision affects only the report, so these hashes need not be cryptographic.
std::size_t hash_text(std::string_view text) { return std::hash<std::string_view>()(text); }

/// Covers the same parts of the head as the default fingerprint, without the cost of SHA-256 for each.
std::size_t hash_head(const http::RequestHead& head) {
    const auto target = http::split_target(head.target);
    auto hash = hash_text(head.method);
    for (const auto& part : {core::canonical_host(head), core::canonical_path(target.path),
                             core::canonical_query(target.query), core::operation_headers(head.fields),
                             core::canonical_content_type(head.fields.find("Content-Type").value_or(""))})
        boost::hash_combine(hash, hash_text(part));
    return hash;
}

/// Returns the settings with which `oncegate proxy` identifies a caller.
const core::Policy& default_policy() {
    static const auto result = [] {
        core::Policy policy;
        policy.scope = {{core::ScopePart::Kind::route, {}, false}, {core::ScopePart::Kind::caller, {}, true}};
        for (const auto name : core::key_headers)
            policy.key.from.push_back({{core::KeyLocation::Kind::header, std::string(name)}});
        return policy;
    }();
    return result;
}

/// Returns a header as printable ASCII of a limited length.
std::string example_value(std::string_view value) {
    std::string text(value.substr(0, 160));
    std::ranges::replace_if(text, [](char c) { return c < ' ' || c > '~'; }, '?');
    return text;
}

Write::Handling handling_of(const telemetry::RequestInfo& info) {
    using enum telemetry::Outcome;
    const auto outcome = info.outcome;
    if (outcome == replayed || outcome == refreshed) return Write::Handling::duplicate;
    if (outcome == accepted) return Write::Handling::forwarded;
    for (std::size_t i = 0; i < info.upstream.size(); ++i) {
        if (info.upstream[i].server != nullptr && info.upstream[i].operation.empty()) return Write::Handling::forwarded;
    }
    if (outcome == forwarded) return Write::Handling::duplicate;  // An outcome probe supplied the response.
    const bool is_conflict = outcome == in_flight || outcome == outcome_unknown || outcome == not_replayable;
    return is_conflict ? Write::Handling::duplicate : Write::Handling::rejected;
}

}  // namespace

std::int64_t steady_ms() { return base::SteadyClock::coarse_now().time_since_epoch() / std::chrono::milliseconds(1); }

Observer::Observer(WriteTable& table, const config::Route& route, const http::RequestHead& head,
                   telemetry::RequestInfo& info, telemetry::Metrics::Route& metrics, bool has_store)
    : table_(table), route_(route), head_(head), info_(info), metrics_(metrics), has_store_(has_store) {
    write_.endpoint = endpoint_name(head.method, http::split_target(head.target).path, head.fields);
}

void Observer::on_identity(std::string_view key, const Sender& sender, const base::Digest& fingerprint) {
    write_.key = hash_text(key) | 1U;
    // Requests that share such a fingerprint can have different content.
    if (const auto& rule = route_.policy->fingerprint;
        rule.off || !core::has_kind(rule.include, core::FingerprintPart::Kind::body))
        return;
    add_sender(sender);
    begin(fingerprint);
}

void Observer::on_observed_key(const core::RecordId& id, const core::Fingerprint& fingerprint) {
    using enum telemetry::Outcome;
    const KeyUse use{boost::endian::load_big_u64(&id[id.size() - 8]),
                     boost::endian::load_big_u64(fingerprint.digest.data()),
                     hash_text(core::compared_digests(policy(), fingerprint.credentials))};
    const auto first = table_.use_key(use, steady_ms());
    if (!first) {
        first_use_ = use;
    } else if (first->credentials != use.credentials) {
        count_would_be(credentials_mismatch);
    } else if (first->fingerprint != use.fingerprint) {
        count_would_be(key_reused);
    } else if (first->is_unknown) {
        count_would_be(outcome_unknown);
    } else {
        const bool waits = policy().in_flight.action == core::InFlightRule::Action::wait;
        count_would_be(first->is_running() && !waits ? in_flight : replayed);
    }
}

void Observer::count_would_be(telemetry::Outcome outcome) {
    info_.would_be = outcome;
    ++metrics_.would_be[outcome];
}

void Observer::on_passthrough(const core::ScopeSource& source, const http::Peer& peer) {
    if (write_.key != 0 || !is_write(head_.method)) return;
    find_key_header();
    const auto* policy = route_.policy && write_.key == 0 ? &*route_.policy : &default_policy();
    auto scope = core::read_scope(policy->scope, source);
    if (!scope) {
        policy = &default_policy();
        scope = core::read_scope(policy->scope, source);
    }
    if (!scope) return;
    const auto caller = core::read_keyless_caller({*policy, head_, {}, source.client_cert.value_or("")}, *scope);
    add_sender({caller, peer});
    boost::hash_combine(hash_, hash_head(head_));
    body_ = std::make_unique<BodyHash>(http::multipart_boundary(head_.fields.find("Content-Type").value_or("")));
}

void Observer::on_body(std::string_view data, bool is_last) {
    if (!body_ || has_ended_) return;
    body_->update(data);
    if (is_last) begin(std::exchange(body_, nullptr)->finish());
}

void Observer::on_end(int status) {
    if (std::exchange(has_ended_, true)) return;
    if (write_.content == 0 && write_.key == 0) find_key_header();
    write_.status = status;
    write_.handling = handling_of(info_);
    const bool releases_key = policy().record.free_statuses.mentions(status);
    if (first_use_) {
        const auto retention_ms = releases_key ? 0 : policy().ttl.count();
        first_use_->expires_ms = steady_ms() + retention_ms;
        first_use_->is_unknown = policy().record.unknown_statuses.contains(status) &&
                                 policy().unknown_outcome == core::UnknownOutcomeRule::hold;
        table_.end_key(*first_use_);
    }
    if (!is_write(head_.method)) return;
    if (write_.cause) {
        write_.user_agent = example_value(head_.fields.find("User-Agent").value_or(""));
        write_.request_id = example_value(head_.fields.find("X-Request-Id").value_or(info_.tracing.span.trace()));
    }
    table_.end(write_, steady_ms());
    if (!write_.cause) return;
    info_.repeat = base::name_of(*write_.cause);
    ++metrics_.repeated_writes;
}

const core::Policy& Observer::policy() const { return route_.policy ? *route_.policy : default_policy(); }

bool Observer::reads_key_from(std::string_view header) const {
    constexpr auto kind = core::KeyLocation::Kind::header;
    if (!route_.policy || route_.policy->mode == core::Mode::off)
        return !has_store_ && core::is_key_location(default_policy().key, kind, header);
    return std::ranges::contains(route_.enforced_methods, head_.method) &&
           core::is_key_location(route_.policy->key, kind, header);
}

void Observer::find_key_header() {
    std::string_view ignored;
    for (const auto field : head_.fields) {
        if (field.value.empty() || !core::is_key_header(field.name)) continue;
        if (reads_key_from(field.name)) {
            write_.key = hash_text(field.value) | 1U;
            return;
        }
        ignored = field.name;
    }
    write_.ignored_header = ignored.substr(0, 64);
}

void Observer::add_sender(const Sender& sender) {
    write_.has_caller = identifies_caller(sender);
    for (const auto& part : sender.caller.scope) boost::hash_combine(hash_, part.value ? hash_text(*part.value) : 0);
    for_each_sender_value(sender, [this](std::string_view value) { boost::hash_combine(hash_, hash_text(value)); });
}

void Observer::begin(const base::Digest& digest) {
    if (!is_write(head_.method)) return;
    write_.content = std::max<std::uint64_t>(1, hash_ ^ boost::endian::load_big_u64(digest.data()));
    write_.start_ms = steady_ms();
    table_.begin(write_);
}

}  // namespace oncegate::observe
