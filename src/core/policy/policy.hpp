#pragma once
// The fully resolved idempotency policy of a route, with the default of every option. The configuration loader fills
// it in. deploy/docs/reference/policy.md describes the options.

#include <algorithm>
#include <bitset>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/enum_names.hpp"
#include "core/policy/error_template.hpp"
#include "http/routing/route_table.hpp"

namespace oncegate::core {

using std::chrono::milliseconds;

/// A set of HTTP status codes, for options such as `record.free_statuses`. The statuses 600 to 999 are members if
/// 599 is, because a recipient treats them as server errors (RFC 9110, section 15).
class StatusSet {
 public:
    StatusSet() = default;
    StatusSet(std::initializer_list<int> statuses) {
        for (const int status : statuses) add(status, status);
    }
    /// Adds an inclusive range. Both ends must be between 100 and 599.
    StatusSet& add(int first, int last) {
        for (int status = first; status <= last; ++status) bits_.set(static_cast<std::size_t>(status));
        return *this;
    }
    bool contains(int status) const { return has(bits_, status); }
    /// Adds the statuses of `other` as conditional members, which are written with the suffix `?`. contains() and
    /// overlaps() ignore them.
    StatusSet& add_conditional(const StatusSet& other) {
        conditional_ |= other.bits_;
        return *this;
    }
    /// Adds an inclusive range that a preset lists without knowing the upstream. A member stays assumed until merge()
    /// adds it again.
    StatusSet& add_assumed(int first, int last) {
        assumed_ |= StatusSet().add(first, last).bits_;
        return add(first, last);
    }
    bool is_assumed(int status) const { return has(assumed_, status); }
    /// Removes the members of `other`, whether or not they are conditional in either set.
    StatusSet& remove(const StatusSet& other) {
        bits_ &= ~(other.bits_ | other.conditional_);
        conditional_ &= ~(other.bits_ | other.conditional_);
        assumed_ &= bits_;
        return *this;
    }
    /// Adds the members of `other`, which decides whether they are conditional.
    StatusSet& merge(const StatusSet& other) {
        remove(other).bits_ |= other.bits_;
        conditional_ |= other.conditional_;
        return *this;
    }
    /// Returns true if `status` is a member, conditional or not.
    bool mentions(int status) const { return contains(status) || has(conditional_, status); }
    bool empty() const { return bits_.none() && conditional_.none(); }
    bool overlaps(const StatusSet& other) const { return (bits_ & other.bits_).any(); }
    /// Formats the set as a compact list of codes and ranges, such as "307, 308, 500-599, 408?". `quote` encloses each
    /// conditional member.
    std::string describe(std::string_view quote = {}) const;

    friend bool operator==(const StatusSet&, const StatusSet&) = default;

 private:
    static bool has(const std::bitset<600>& bits, int status) {
        return status >= 0 && status <= 999 && bits.test(static_cast<std::size_t>(status < 600 ? status : 599));
    }

    std::bitset<600> bits_;
    std::bitset<600> conditional_;
    std::bitset<600> assumed_;  ///< A subset of `bits_`.
};

BOOST_DEFINE_FIXED_ENUM_CLASS(Mode, std::uint8_t, enforce, observe, off);

BOOST_DEFINE_FIXED_ENUM_CLASS(KeySyntax, std::uint8_t, string, bare, any);

BOOST_DEFINE_FIXED_ENUM_CLASS(KeyLocationKind, std::uint8_t, header, query, json, form, signed_content);

struct KeyLocation {
    using Kind = KeyLocationKind;
    Kind kind = Kind::header;
    std::string name;  ///< Field name, parameter name or JSON pointer; empty for `signed_content`.

    friend bool operator==(const KeyLocation&, const KeyLocation&) = default;
};

class KeyPattern;

struct KeyRule {
    /// Alternatives in order of preference. Each lists one or more locations that must all be present.
    /// `header:N` is {{N}}, `{all: [a, b]}` is {{a, b}}, `{any: [a, b]}` is {{a}, {b}}.
    std::vector<std::vector<KeyLocation>> from{{KeyLocation{KeyLocation::Kind::header, "Idempotency-Key"}}};
    bool required = true;
    KeySyntax syntax = KeySyntax::any;
    std::size_t max_length = 255;  ///< In characters of the parsed key.
    std::string pattern_text;      ///< The source of `pattern`; empty if not set.
    std::shared_ptr<const KeyPattern> pattern;
    bool reject_personal_data = false;
    bool ignore_uuid_case = false;  ///< Convert UUID keys to lower case.
};

struct ScopePart {
    enum class Kind : std::uint8_t {
        route,
        method,
        host,
        path,
        header,
        jwt,
        client_cert,
        client_ip,
        auth,
        cookie,
        caller
    };
    Kind kind = Kind::route;
    std::string name;  ///< The name of the request header, cookie, JWT claim or authorization response header.
    /// Set by the `?` suffix. Requests that lack this value are accepted, and their keys are kept separate from those
    /// of requests that have it.
    bool optional = false;

    friend bool operator==(const ScopePart&, const ScopePart&) = default;
};

/// Returns true for the scope entry `jwt:iss`.
inline bool is_issuer_part(const ScopePart& part) { return part.kind == ScopePart::Kind::jwt && part.name == "iss"; }

/// Returns true if any element of `parts` has the given `kind`, for example if a `scope` list has a header entry.
template <class Part>
bool has_kind(const std::vector<Part>& parts, typename Part::Kind kind) {
    return std::ranges::contains(parts, kind, &Part::kind);
}

/// Records store the numeric values.
BOOST_DEFINE_FIXED_ENUM_CLASS(CredentialKind, std::uint8_t, header, cookie, query, client_cert);

/// An entry of `credentials.include` or `credentials.ignore`.
struct CredentialPart {
    using Kind = CredentialKind;
    Kind kind = Kind::header;
    std::string name;  ///< May start or end with the wildcard `*`; empty for Kind::client_cert.
};

/// The values that a retry must share with the original request. Each set contains the previous one. Records store the
/// numeric values.
enum class CredentialSet : std::uint8_t {
    tenant,      ///< Tenant headers, `credentials.include`, and Authorization if the scope has `caller`.
    recognized,  ///< Also the values whose names suggest a credential.
    all,         ///< Every header and cookie that is not known to vary.
};

/// What the operator has declared about the identity of a caller whose token names no user.
BOOST_DEFINE_FIXED_ENUM_CLASS(CallerIdentity, std::uint8_t,
                              unknown,      ///< Two tokens may belong to one caller.
                              static_token  ///< A caller's token never changes, so two tokens belong to two callers.
);

/// The mapping form of `credentials.identity`. See core/credentials/identity_lookup.
struct IdentityLookup {
    std::string get;              ///< The path and query at which the route's upstream describes a token's user.
    std::vector<std::string> id;  ///< JSON pointers to the values that together identify the user.
};

/// Adjusts the rules in core/credentials/name_use. Only presets and `signature` set the members after `lookup`.
struct CredentialRule {
    std::vector<CredentialPart> include;  ///< Takes precedence over `ignore`.
    std::vector<CredentialPart> ignore;
    CallerIdentity identity = CallerIdentity::unknown;
    /// The list form of `identity`, which is then CallerIdentity::unknown. See core/credentials/verified_caller.
    std::vector<ScopePart> verified_by;
    std::optional<IdentityLookup> lookup;  ///< The mapping form of `identity`, which excludes the other two.
    CredentialSet largest_set = CredentialSet::all;
    bool for_events = false;            ///< Tenant headers are not compared.
    bool trusts_access_key_id = false;  ///< With a random key, an AWS signature may differ.
    std::string signature_header;       ///< Never compared, because it changes between retries.

    /// Returns true if `identity` can show that two tokens belong to one caller.
    bool verifies_callers() const { return lookup || !verified_by.empty(); }
    /// Returns true if callers share the records of random keys. Senders of events do not, because several of them can
    /// deliver the same event ID.
    bool shares_random_keys() const { return largest_set == CredentialSet::all; }
};

/// Records store the names.
BOOST_DEFINE_FIXED_ENUM_CLASS(FingerprintPartKind, std::uint8_t, method, path, query, header, body, json, host,
                              operation);

struct FingerprintPart {
    using Kind = FingerprintPartKind;
    Kind kind = Kind::body;
    std::string name;  ///< Header name or JSON pointer.
    /// Set by the `?` suffix. It does not affect the fingerprint: a missing value is always allowed, and hashes
    /// differently from an empty one.
    bool optional = false;

    friend bool operator==(const FingerprintPart&, const FingerprintPart&) = default;
};

/// Records store the names.
BOOST_DEFINE_FIXED_ENUM_CLASS(BodyComparison, std::uint8_t, automatic, bytes, json);

constexpr std::string_view spelling(BodyComparison value, std::string_view identifier) {
    return value == BodyComparison::automatic ? "auto" : identifier;
}

struct FingerprintRule {
    bool off = false;  ///< `fingerprint: off`: all requests with the same key match.
    std::vector<FingerprintPart> include{{FingerprintPart::Kind::method, {}, false},
                                         {FingerprintPart::Kind::host, {}, false},
                                         {FingerprintPart::Kind::path, {}, false},
                                         {FingerprintPart::Kind::query, {}, false},
                                         {FingerprintPart::Kind::header, "Content-Type", true},
                                         {FingerprintPart::Kind::operation, {}, false},
                                         {FingerprintPart::Kind::body, {}, false}};
    BodyComparison body = BodyComparison::automatic;
    std::vector<std::string> ignore;  ///< JSON pointers to body members that are left out of the fingerprint.
    int mismatch_status = 422;
    /// Not a setting. rule_for_body() sets it if BodyComparison::automatic compares the body of a request as JSON.
    bool is_detected_json = false;
};

BOOST_DEFINE_FIXED_ENUM_CLASS(InFlightAction, std::uint8_t, reject, wait);

struct InFlightRule {
    using Action = InFlightAction;
    /// With Action::wait: the maximum number of waiting requests per key and process.
    static constexpr std::size_t max_waiters = 100;
    static constexpr milliseconds retry_after{1000};

    Action action = Action::reject;
    milliseconds wait{0};  ///< With Action::wait: maximum time that a duplicate waits.
};

BOOST_DEFINE_FIXED_ENUM_CLASS(UnknownOutcomeRule, std::uint8_t, hold, ask, retry, fail);
/// The minimum Retry-After for `unknown_outcome: hold`. An operator must resolve the record, which takes time.
inline constexpr milliseconds held_retry_after{30'000};

/// Settings for `unknown_outcome: ask`. The proxy sends a GET request, called the outcome probe, to find out whether
/// the upstream executed an earlier attempt.
struct AskRule {
    std::string get;                        ///< The path to request; `{key}` is the idempotency key.
    std::optional<http::PathPattern> post;  ///< The path of the POST requests to which the probe applies.
    std::string result;    ///< A JSON pointer to the key in the response. The token `*` is the element of a list.
    std::string envelope;  ///< The member that holds the found object in the recorded response.
    int status = 200;      ///< The status of the recorded response.
    bool release_if_empty = false;  ///< An empty list at `result` means that the request was not executed.
    StatusSet not_done;             ///< Empty if `result` is in a list.
    /// How long after the end of an attempt the upstream may still be processing the request.
    milliseconds not_done_after{60'000};
};

/// An entry of `record.labels`: a request value that is stored with the record for operators.
struct LabelRule {
    enum class Source : std::uint8_t { request, jwt, key, auth };
    std::string name;
    Source source = Source::request;
    /// With Source::jwt, `location.name` is the claim, and with Source::auth, the header. Unused with Source::key.
    KeyLocation location;
};

struct RecordRule {
    /// A conditional member releases the key only with Evidence::refusal, and is an unknown outcome otherwise.
    StatusSet free_statuses =
        StatusSet{307, 308, 401, 403, 407, 409, 419, 421, 423, 425, 429}.add_conditional({408, 503, 529});
    /// Cloudflare sends 520, 522 and 524 where other gateways send 502 and 504.
    StatusSet unknown_statuses{502, 504, 520, 522, 524};
    /// Not a setting. The members of `free_statuses` that the file declares, and does not just copy from the default.
    StatusSet listed_free_statuses;
    bool upstream_decides = false;
    std::uint64_t body_limit = 64ULL << 20;  ///< Bytes.
    std::vector<std::string> exclude_headers;
    bool respect_no_store = false;
    std::vector<LabelRule> labels;
};

/// The response header that marks a replay.
inline constexpr std::string_view replay_marker = "Idempotent-Replayed";

BOOST_DEFINE_FIXED_ENUM_CLASS(ReplayContent, std::uint8_t, stored, refresh);

BOOST_DEFINE_FIXED_ENUM_CLASS(ReplayDate, std::uint8_t, original, now);

struct ReplayRule {
    using Content = ReplayContent;
    using Date = ReplayDate;
    Content mode = Content::stored;
    Date date = Date::original;  ///< Only a preset sets this.
    std::vector<std::string> exclude_headers;
};

BOOST_DEFINE_FIXED_ENUM_CLASS(AfterTtl, std::uint8_t, execute, reject);
BOOST_DEFINE_FIXED_ENUM_CLASS(StoreDown, std::uint8_t, reject, pass);

/// The schedule for background retries. With `unknown_outcome: retry`, the proxy resends requests that the client does
/// not retry. With `delivery: async`, it also resends requests that the upstream did not accept.
struct CompleterRule {
    milliseconds after{60'000};         ///< Time from the claim to the first background attempt.
    std::uint32_t attempts = 5;         ///< Background attempts before the request becomes a dead letter.
    milliseconds min_backoff{5'000};    ///< Delay before the second attempt; doubles after each attempt.
    milliseconds max_backoff{300'000};  ///< Upper limit of the delay.
    /// The limit on a route's concurrent background attempts in one process, or 0 for 32 in each thread.
    std::uint32_t concurrency = 0;

    friend bool operator==(const CompleterRule&, const CompleterRule&) = default;
};

/// Whether the client waits for the upstream response or is acknowledged once its request is durably stored.
BOOST_DEFINE_FIXED_ENUM_CLASS(Delivery, std::uint8_t, sync, async);

/// The fixed response that acknowledges a request queued for asynchronous delivery.
struct AcceptedResponse {
    int status = 202;
    std::string content_type = "application/json";  ///< Sent only with a body.
    std::string body;
};

/// Settings for ordered delivery. Both are JSON pointers into the request body: `entity` locates the ID of the object
/// that the message is about, and `sequence` locates the version or timestamp that orders that object's messages.
struct OrderRule {
    std::string entity;
    std::string sequence;
};

struct Policy {
    std::string preset = "default";
    bool grpc = false;  ///< The route serves a unary gRPC method; only a preset sets this.
    Mode mode = Mode::enforce;
    KeyRule key;
    std::vector<ScopePart> scope;
    CredentialRule credentials;
    FingerprintRule fingerprint;
    InFlightRule in_flight;
    std::optional<std::size_t> max_in_flight_per_scope;  ///< 0 means `off`, and nullopt means `auto`.
    milliseconds lease{60'000};
    UnknownOutcomeRule unknown_outcome = UnknownOutcomeRule::hold;
    AskRule ask;
    RecordRule record;
    ReplayRule replay;
    milliseconds ttl{24 * 3'600'000LL};
    AfterTtl after_ttl = AfterTtl::execute;
    milliseconds tombstone{0};
    StoreDown store_down = StoreDown::reject;
    ErrorTemplates errors;      ///< If empty, errors are RFC 9457 problem documents.
    std::string documentation;  ///< The URL that errors link to; defaults to the built-in policy page.
    bool receipts = false;      ///< The upstream executes each operation ID once, so new records get such an ID.
    std::optional<CompleterRule> completer;  ///< The background retry schedule; always set with Delivery::async.
    Delivery delivery = Delivery::sync;
    AcceptedResponse accepted;       ///< Used only with Delivery::async.
    std::optional<OrderRule> order;  ///< Used only with Delivery::async.

    /// Returns true if requests are stored for background delivery.
    bool stores_requests() const { return completer.has_value() && mode == Mode::enforce; }
};

}  // namespace oncegate::core
