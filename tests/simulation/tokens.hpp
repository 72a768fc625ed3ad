#pragma once
// The workload of Kind::tokens, in which clients retry with new opaque tokens and use every form of key.
//
// The Checker follows one record for each key. Here, an operation can have a record for each of its tokens, and the
// rule is that it does not execute under one of them while another that it has executed under still exists.
//
// In half of the runs, each configuration may verify the caller with `credentials.identity`. The tokens of an operation
// then belong to two users, and a record may serve all tokens of its own user.

#include <deque>
#include <string>
#include <vector>

#include "simulation/checker.hpp"

namespace oncegate::simulation {

class Tokens {
 public:
    /// Returns a configuration file for the scenario. Calls the random functions.
    static std::string configuration();

    /// Schedules the requests and the operator's changes of the fault period.
    void start();
    /// Called after an instance has written a record.
    void on_write(const core::RecordId& id);
    /// Called at the write that gives the upstream the head of a request.
    void on_request_head(const Message& request);
    /// Responds to that request in place of the upstream.
    void answer(Link& link, const Message& request);
    /// Sends each operation with a token that it has not used, which must execute it unless it has a record.
    void retry_with_unused_tokens();

 private:
    /// Where the requests of an operation have their key, apart from the header.
    enum class Exposure : std::uint8_t { none, in_url, in_body, as_member };

    /// A record from its creation to its removal.
    struct Life {
        core::RecordId id;
        std::int64_t created_ms;
        int token;
        bool is_verified;  ///< The record has the digest of a caller.
    };

    struct Execution {
        RequestId request;
        std::vector<Life> records;  ///< Those with the request's token that were in flight. One of them sent it.
        std::string operation_id;
    };

    /// Operations with equal keys differ in their tenant or their order.
    struct Operation {
        std::string key;
        Exposure exposure = Exposure::none;
        int tenant = 0;
        int order = 0;
        std::vector<Life> records{};
        std::vector<Execution> executions{};
    };

    void add_operations();
    std::string text_of(const RequestId& id) const;
    void send(int operation, int token, std::function<void(const Message&)> on_response = {});
    void check_response(const RequestId& id, const Message& response) const;
    void identify_user(Link& link, const Message& request);
    void release(int operation);
    /// Returns true if the record still keeps its key from being used again.
    static bool exists(const Life& life);

    std::deque<Operation> operations_;
    std::vector<RequestId> requests_;  ///< By RequestId::number. The member `caller` is the token.
    std::set<int> unauthorized_;       ///< The numbers of the requests that the upstream answers with 401.
    std::set<int> verified_;           ///< The numbers of the requests whose user the upstream named when last asked.
};

}  // namespace oncegate::simulation
