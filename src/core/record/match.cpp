#include "core/record/match.hpp"

#include "core/credentials/binding.hpp"
#include "core/record/redirect.hpp"

namespace oncegate::core {

/// Implements match_record().
class Matcher {
 public:
    Matcher(const Presented& request, const RelatedRecords& related) : request_(request), related_(related) {}

    Match match(const RecordPtr& record) const {
        if (record->state == State::tombstone) {
            // The record can expire between the failed claim and the read.
            if (policy_.after_ttl == AfterTtl::execute) return Outdated();
            return Mismatch{ProblemKind::key_expired};
        }
        if (!has_fingerprint(*record)) {
            const bool may_be_redirected =
                policy_.delivery != Delivery::async && differs_in_target(record->fingerprint, request_.fingerprint);
            return may_be_redirected ? match_other_target(record) : compare(record);
        }
        if (is_kept_redirect(policy_, *record) && find_difference(*record)) return match_foreign_redirect(record);
        return compare(record);
    }

    Match match_other(const RecordPtr& record) const {
        if (record->state == State::tombstone) return Mismatch{ProblemKind::key_expired};
        if (corrects_slashes(policy_, *record, request_.source.head)) return grant_location(*record);
        auto match = compare(record);
        if (is_finished(*record) || !std::holds_alternative<OwnRecord>(match)) return match;
        if (has_verified_caller(*record)) return ContinueAt{record->id};
        return Mismatch{record->state == State::unknown ? ProblemKind::outcome_unknown : ProblemKind::in_flight, true};
    }

    Match match_continued(const RecordPtr& record) const {
        // A different request under the ID of another token is no reason to refuse this one.
        if (record->state == State::tombstone || !has_fingerprint(*record)) return ContinueAt{request_.id};
        auto match = compare(record);
        return std::holds_alternative<Mismatch>(match) ? ContinueAt{request_.id} : match;
    }

 private:
    /// Compares a request whose credentials differ from those of its `redirect`. This needs the record of the target.
    Match match_foreign_redirect(const RecordPtr& redirect) const {
        const auto next_id = next_target_id(request_.id);
        if (!related_.contains(next_id)) return ReadRelated{next_id};
        auto match = compare(redirect, related_.at(next_id).get());
        if (std::holds_alternative<OwnRecord>(match) || !corrects_slashes(policy_, *redirect, request_.source.head))
            return match;
        return grant_location(*redirect);
    }

    /// Grants any caller the Location of a redirect that corrects slashes. The target may have refused the old token,
    /// and its own record decides what this request may do there.
    static Match grant_location(const Record& redirect) {
        auto reduced = std::make_shared<Record>(redirect);
        reduced->response = location_only(*redirect.response);
        return OwnRecord(std::move(reduced));
    }

    /// Grants a record to a request with its caller and fingerprint. If `record` is a redirect, `later` is the record
    /// of its target, whose response may have set cookies that the request now has.
    Match compare(const RecordPtr& record, const Record* later = nullptr) const {
        // The credentials come first, so that another caller cannot test guesses about the original request.
        auto difference = find_difference(*record);
        if (difference && (later == nullptr || !owns_through(*record, *later)))
            return refuse_credentials(*record, std::move(*difference));
        if (!has_fingerprint(*record))
            return Mismatch{request_.is_comparable ? ProblemKind::key_reused : ProblemKind::not_replayable};
        return OwnRecord(record);
    }

    /// A 409 is final for most clients, so it is sent only if no lookup can show that the request has the record's
    /// user.
    Match refuse_credentials(const Record& record, std::string difference) const {
        auto kind = ProblemKind::credentials_mismatch;
        const auto& lookup = request_.lookup;
        if (lookup && has_comparable_caller(record)) {
            auto other = differing_credential(request_.source, record, request_.now_seconds, CallerProof::same_user);
            if (other) return Mismatch{kind, has_fingerprint(record), std::move(*other)};
            if (!lookup->is_fresh) return CheckToken();
            if (lookup->result == LookupResult::unauthorized) kind = ProblemKind::unauthorized;
            if (lookup->result == LookupResult::unavailable) kind = ProblemKind::upstream_unreachable;
        }
        return Mismatch{kind, has_fingerprint(record), std::move(difference)};
    }

    bool has_fingerprint(const Record& record) const {
        return request_.fingerprint.digest == record.fingerprint.digest &&
               request_.fingerprint.spec == record.fingerprint.spec;
    }

    bool has_verified_caller(const Record& record) const {
        return request_.caller && request_.caller == record.fingerprint.caller &&
               (!request_.lookup || request_.lookup->is_fresh);
    }

    /// Returns true if `record` has a caller that was verified with the route's current setting.
    bool has_comparable_caller(const Record& record) const {
        return record.fingerprint.caller && has_identity_setting(record, request_.identity_setting);
    }

    /// Returns true if a list in `credentials.identity` shows that the request is not from the caller of `record`.
    bool has_other_caller(const Record& record) const {
        const auto& rule = policy_.credentials;
        if (rule.verified_by.empty() || request_.caller == record.fingerprint.caller) return false;
        // A request without a caller counts as on a route without the setting, unless its session may be ignored.
        return (request_.caller || !rule.ignore.empty()) && has_comparable_caller(record);
    }

    /// Returns the name of a credential in which the request differs from `record`, or nullopt.
    std::optional<std::string> find_difference(const Record& record) const {
        // A binding omits some values that the fingerprint compares, so equal bindings also need equal settings.
        const auto& own = request_.fingerprint;
        std::optional<std::string> difference;
        if (own.credentials.empty() || own.credentials != record.fingerprint.credentials ||
            own.spec != record.fingerprint.spec) {
            const auto proof = policy_.credentials.lookup ? CallerProof::same_user : CallerProof::verified;
            difference = differing_credential(request_.source, record, request_.now_seconds,
                                              has_verified_caller(record) ? proof : CallerProof::none);
        }
        if (!difference && has_other_caller(record)) difference = verified_caller_difference;
        return difference;
    }

    /// Returns true if the request has the credentials of `later`, and both records have the same caller.
    bool owns_through(const Record& redirect, const Record& later) const {
        return later.state != State::tombstone && !find_difference(later) && !has_other_caller(redirect) &&
               has_same_caller(request_.source.key, redirect, later, request_.now_seconds);
    }

    Match match_other_target(const RecordPtr& record) const {
        if (record->is_local) {
            // This process may still be polling for a redirect that another instance has already sent to the client.
            if (!related_.contains(request_.id)) return ReadRelated{request_.id};
            const auto& current = related_.at(request_.id);
            if (current && is_kept_redirect(policy_, *current)) return Outdated{current};
        }
        if (is_kept_redirect(policy_, *record)) return follow_kept_redirects(record);
        // With receipts, a redirect in a later attempt is not recorded. This request may be following it, so its client
        // must not be told to use a new key.
        if (record->attempt > 1 && is_resolved_by_retry(*record) && !find_difference(*record))
            return Mismatch{record->state == State::unknown ? ProblemKind::outcome_unknown : ProblemKind::in_flight};
        return compare(record);
    }

    /// Searches the redirects that start at `first` for one whose Location is the target of the request.
    Match follow_kept_redirects(const RecordPtr& first) const {
        auto id = request_.id;
        for (int count = 0; count < max_kept_redirects; ++count) {
            // The first record is also read again, because a cached one may lack the summary.
            if (!related_.contains(id)) return ReadRelated{id};
            const auto& redirect = related_.at(id);
            if (!redirect || !is_kept_redirect(policy_, *redirect)) break;
            const auto target = compare_with_redirect(*redirect, request_.source.head);
            if (target == RedirectTarget::original) break;
            id = next_target_id(id);
            if (target == RedirectTarget::location) return FollowsRedirect{id};
        }
        return compare(first);
    }

    const Presented& request_;
    const Policy& policy_ = request_.source.policy;
    const RelatedRecords& related_;
};

Match match_record(const Presented& request, const RecordPtr& record, const RelatedRecords& related) {
    return Matcher(request, related).match(record);
}

Match match_other_record(const Presented& request, const RecordPtr& record) {
    return Matcher(request, {}).match_other(record);
}

Match match_continued_record(const Presented& request, const RecordPtr& record) {
    return Matcher(request, {}).match_continued(record);
}

std::optional<OwnRecord> match_claim(const Fingerprint& claimed, RecordPtr record) {
    if (record->state == State::tombstone || record->fingerprint != claimed) return std::nullopt;
    return OwnRecord(std::move(record));
}

}  // namespace oncegate::core
