#pragma once
// Decides whether a record belongs to a request (invariant 7). A replay, a takeover and a probe each need an OwnRecord,
// and only the functions of this module can create one. They use no I/O and no clock.

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>

#include "core/credentials/identity_lookup.hpp"
#include "core/credentials/selection.hpp"
#include "core/policy/problem.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

/// A record that has the caller and the fingerprint of the request with which it was compared. Use it only for that
/// request. Duplicates that share a record must each compare it.
class OwnRecord {
 public:
    const Record& operator*() const { return *record_; }
    const Record* operator->() const { return record_.get(); }
    const RecordPtr& shared() const { return record_; }

 private:
    friend class Matcher;
    friend std::optional<OwnRecord> match_claim(const Fingerprint& claimed, RecordPtr record);
    explicit OwnRecord(RecordPtr record) : record_(std::move(record)) {}

    RecordPtr record_;
};

/// The request to compare. The referenced data must outlive this object.
struct Presented {
    const RecordId& id;  ///< The ID of the key's record.
    CredentialSource source;
    /// Computed with the settings of the key's record. Its credentials are empty if the route has other settings.
    const Fingerprint& fingerprint;
    bool is_comparable;  ///< If false, those settings cannot be applied, so a different fingerprint proves nothing.
    std::int64_t now_seconds;                 ///< The Unix time.
    std::optional<CallerDigest> caller = {};  ///< The result of caller_digest() or user_digest().
    CallerDigest identity_setting{};          ///< Of the route.
    std::optional<LookupState> lookup = {};   ///< Set if the route has an identity lookup that applies to the request.
};

/// The records that were read for ReadRelated. A null value means that the store has none.
using RelatedRecords = std::map<RecordId, RecordPtr>;

/// The value of Mismatch::credential if only `credentials.identity` tells two callers apart.
inline constexpr std::string_view verified_caller_difference = "credentials.identity";

/// The request may not use the key.
struct Mismatch {
    ProblemKind kind;
    bool may_be_retry = false;    ///< The request has the fingerprint of the record.
    std::string credential = {};  ///< For `credentials_mismatch`, the result of differing_credential().

    /// Returns true if an identity lookup has failed, so that a retry may still receive the response.
    bool is_temporary() const { return kind == ProblemKind::unauthorized || kind == ProblemKind::upstream_unreachable; }
};
/// The result depends on the record `id`. Add it to the related records, and call match_record() again.
struct ReadRelated {
    RecordId id;
};
/// The result depends on a fresh identity lookup. Send one, and compare the request again.
struct CheckToken {};
/// The record is outdated. The request must continue with `current`, or claim the key again if that is null.
struct Outdated {
    RecordPtr current = nullptr;
};
/// The request follows a kept redirect, and must start again with the record `id`.
struct FollowsRedirect {
    RecordId id;
};
/// The request must read the record `id` and continue with it. If that is not Presented::id, the request may wait for
/// the record or take it over, but must not create it, because the ID belongs to another token.
struct ContinueAt {
    RecordId id;
};

using Match = std::variant<OwnRecord, Mismatch, ReadRelated, CheckToken, Outdated, FollowsRedirect, ContinueAt>;

/// Compares `request` with `record`, the record of its key, and with the redirects of that key (core/record/redirect).
Match match_record(const Presented& request, const RecordPtr& record, const RelatedRecords& related);

/// Compares `request` with a record that has its key under another ID, such as the holder of its guard. The result is a
/// Mismatch, CheckToken, a finished OwnRecord, or ContinueAt for an unfinished record of the request's verified caller.
Match match_other_record(const Presented& request, const RecordPtr& record);

/// Compares `request` with the record to which ContinueAt has led it. The result is an OwnRecord, CheckToken, or
/// ContinueAt with the request's own ID if the record has since expired or been replaced.
Match match_continued_record(const Presented& request, const RecordPtr& record);

/// Returns `record` if it belongs to the request whose attempt claimed the key with the fingerprint `claimed`. If the
/// key was released and claimed again, the new record may belong to another request or caller.
std::optional<OwnRecord> match_claim(const Fingerprint& claimed, RecordPtr record);

}  // namespace oncegate::core
