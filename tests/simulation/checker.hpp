#pragma once
// Checks the invariants of src/ARCHITECTURE.md and the guarantees of the manual. The upstream, the clients and the
// operator report what they see. The checker also reads a key's record after each write, to know what was durable when.

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "simulation/database.hpp"
#include "simulation/network.hpp"
#include "simulation/scenario.hpp"

namespace oncegate::simulation {

struct Attempt;

/// A record from its creation to its removal. A key has a new record after a release or an expiry.
struct RecordLife {
    Time created{};
    std::optional<Time> finished{};  ///< When the record became completed or not replayable.
    const Attempt* finished_by = nullptr;
    std::optional<Time> removed{};  ///< When the finished record was deleted or replaced.
    const Attempt* last_sent = nullptr;
    bool was_unknown = false;
    int status = 0;  ///< Of the upstream's latest response.
};

/// A claim that the store has granted.
struct Attempt {
    int key = 0;
    RecordLife* record = nullptr;
    Instance* instance = nullptr;
    core::OwnerToken owner{};
    Time claimed{};
    bool is_takeover = false;
    bool is_superseded = false;  ///< The record has had another owner since.

    // What the upstream saw and did.
    std::optional<Time> sent{};
    std::string request_id{};
    int payload = 0;
    bool is_executed = false;            ///< The upstream has executed the request or will do so.
    bool is_refused = false;             ///< The upstream's response shows that it did not execute the request.
    bool is_open = false;                ///< The upstream has the request and has not ended its response.
    bool has_complete_response = false;  ///< The upstream has sent a whole response that must be recorded.
};

/// A response of the upstream or the operator. Its X-Response field has its index.
struct Response {
    int index = 0;
    int key = 0;
    Attempt* attempt = nullptr;  ///< Null for the response to a probe and for one that the operator supplied.
    int status = 0;
    std::size_t body_bytes = 0;
    bool is_result = false;  ///< The policy finishes the record with this response.
    bool may_be_streamed = false;
    bool is_replayable = true;
    bool is_late = false;

    std::string body() const;
};

struct ClientRequest {
    int key = 0;
    int payload = 0;  ///< Requests with different payloads have different fingerprints.
    std::string id;
    Instance* instance = nullptr;
    Time started{};
};

/// A call of the admin API that changes a record.
struct OperatorCall {
    std::string action;
    bool allows_duplicate = false;
    Time started{};
    Time ended = never;  ///< The last time at which the call can have had an effect.
    bool is_rejected = false;
};

struct Key {
    int index = 0;
    std::string name;
    core::RecordId id{};
    bool awaits_id = false;  ///< The ID of a content key is known only after its first claim.
    int entity = 0;
    int sequence = 0;
    bool has_large_request = false;
    bool is_redirected = false;  ///< The upstream has answered a request with 307.
    /// The same idempotency key at `new_target`. It has its own record, so the checker treats it as another key.
    Key* next = nullptr;
    const Key* previous = nullptr;  ///< The inverse of `next`.

    Snapshot snapshot;  ///< The state after the latest write.
    std::deque<RecordLife> records;
    std::deque<Attempt> attempts;
    std::deque<OperatorCall> operator_calls;
    std::set<std::string> results;  ///< The different recorded responses that clients have received.
    std::optional<Time> acknowledged;
    bool is_discarded = false;
    bool has_expired_dead_letter = false;
};

class Checker {
 public:
    Checker(Kind kind, int key_count);

    /// Called after `instance` has run the store call `call` on a record.
    void on_write(const core::RecordId& id, Instance& instance, std::string_view call);
    /// Called at the write that gives the upstream the head of a keyed request. Returns the request's attempt.
    Attempt& on_request_head(Instance& instance, const Message& request);
    /// Called when the upstream receives an outcome probe.
    void on_probe(int key) const;
    /// Called when the upstream decides to execute a request.
    void on_execution(Attempt& attempt);
    /// Called when the upstream has sent the last byte of a response.
    void on_response_sent(const Response& response);
    /// Called at the write that gives a client the last byte of a response.
    void on_client_response(const ClientRequest& request, const Message& message);

    /// Returns the key at `new_target` if the record of `key` holds a redirect, and null otherwise.
    const Key* follow_redirect(int key);

    Response& add_response(int key, Attempt* attempt, int status);

    struct Unfinished {
        int key;
        std::string_view reason;
    };
    /// Returns work that the instances or the operator have yet to finish. Reports a violation if a message was lost.
    std::optional<Unfinished> find_unfinished() const;

    std::deque<Key> keys;

 private:
    Key* find_key(const core::RecordId& id);
    Attempt& add_attempt(Key& key, const core::Record& record, Instance& instance);
    void on_finished(Key& key, const Attempt& attempt);
    void check_order(const Attempt& attempt) const;
    void check_discard(const Key& key) const;
    void check_content(const ClientRequest& request, const Response& response, const Message& message) const;
    void check_error(const ClientRequest& request, const Message& message);

    std::deque<Response> responses_;
};

/// Returns the value of the first string or number member `name` in `json`, with its quotes, or an empty string.
std::string json_member(std::string_view json, std::string_view name);

}  // namespace oncegate::simulation
