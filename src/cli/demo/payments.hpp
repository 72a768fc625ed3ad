#pragma once
// The mock payments API of `oncegate demo-upstream`. It counts executions to make duplicate requests visible. The
// network code is in upstream.cpp.

#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <string_view>

#include <boost/json/object.hpp>
#include "http/message.hpp"

namespace oncegate::cli {

struct DemoResponse {
    http::ResponseHead head;
    std::string body;
    std::chrono::milliseconds delay{0};  ///< time to wait before responding
};

/// An in-memory mock of a payments service. It keeps only the most recent payments and idempotency keys, but its totals
/// include the discarded ones. Not thread-safe.
class DemoPayments {
 public:
    /// Handles one complete request. `unix_seconds` is the current time, for the Date header.
    ///   POST /v1/payments            creates a payment from JSON or a form: 201, Location, two Set-Cookie lines
    ///   GET  /v1/payments[/{id}]     lists recent payments, or returns one
    ///   POST /v1/slow?ms=N           counts an execution and responds after N milliseconds (at most one minute)
    ///   POST /v1/fail?status=NNN     counts an execution and responds with that 4xx or 5xx status
    ///   POST /v1/echo                counts an execution and echoes the request body
    ///   GET  /count                  returns the number of executions, in total and per key
    ///   GET  /healthz
    DemoResponse handle(const http::RequestHead& head, std::string_view body, std::int64_t unix_seconds);

 private:
    DemoResponse get(std::string_view path) const;
    DemoResponse post(const http::RequestHead& head, std::string_view path, std::string_view query,
                      std::string_view body);
    DemoResponse create_payment(const http::RequestHead& head, std::string_view body);
    DemoResponse list_payments() const;
    DemoResponse counts() const;

    /// Counts the request as one execution for `GET /count`, and returns the new total number of executions.
    std::uint64_t execute(const http::RequestHead& head);

    std::uint64_t executions_ = 0;
    std::uint64_t created_ = 0;
    std::deque<boost::json::object> payments_;
    std::map<std::string, std::uint64_t, std::less<>> executions_by_key_;
    std::deque<std::string> keys_in_order_;
};

}  // namespace oncegate::cli
