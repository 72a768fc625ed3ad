// Sends the requests of `oncegate verify`, and prints the result of each check.

#include <fmt/format.h>
#include <boost/algorithm/string/trim.hpp>
#include <boost/asio/co_spawn.hpp>

#include <array>
#include <cstdio>
#include <functional>
#include <map>

#include "async/with_timeout.hpp"
#include "cli/verify/plan.hpp"
#include "cli/verify/verdict.hpp"
#include "upstream/pool.hpp"

namespace oncegate::cli::verify {

namespace {

void print_result(std::string_view label, std::string_view summary, std::string_view advice = {}) {
    fmt::print("{:6}{}\n", label, summary);
    while (!advice.empty()) fmt::print("{:6}{}\n", "", base::take_until(advice, '\n'));
    std::fflush(stdout);
}

/// Prints the verdict, and returns true if the check has passed.
bool report(const Verdict& verdict) {
    const auto* error = verdict.kind == Verdict::Kind::failed ? "FAIL" : "ERROR";
    print_result(verdict.passed() ? "ok" : error, verdict.summary, verdict.advice);
    return verdict.passed();
}

void announce(const Plan& plan) {
    const int executions = 1 + (plan.other_caller ? 1 : 0) + (plan.to_service ? 1 : 0) + (plan.rollback ? 2 : 0);
    fmt::print("Sending real requests to {} with the key {}\n", plan.first.server.authority, plan.key);
    fmt::print("A protected deployment executes at most {} of them. An unprotected one may execute {}.\n", executions,
               executions + 1);
    std::fflush(stdout);
}

/// Runs a shell command, and returns the integer that it prints. Returns nullopt if it fails or prints anything else.
std::optional<std::int64_t> run_count_command(const std::string& command) {
    auto* pipe = ::popen(command.c_str(), "re");  // NOLINT(cert-env33-c): the user supplies a shell command
    if (pipe == nullptr) return std::nullopt;
    std::array<char, 256> buffer{};
    const std::string output(buffer.data(), std::fread(buffer.data(), 1, buffer.size(), pipe));
    if (::pclose(pipe) != 0 || output.size() == buffer.size()) return std::nullopt;
    return base::parse_integer<std::int64_t>(boost::algorithm::trim_copy(output));
}

Verdict count_command_failed() {
    return {Verdict::Kind::inconclusive, "The count command returned no count, so the result is inconclusive.",
            "It must print one integer and exit with status 0."};
}

/// Unlike upstream::fetch(), this function never sends the request a second time.
Task<Result<Response, Error>> fetch_once(upstream::Pool& pool, const Request& request, codec::FetchLimits limits) {
    auto connection = co_await pool.acquire(upstream::Reuse::none);
    if (!connection) co_return Error{"It was not sent: " + connection.error().text};
    auto& stream = connection->request();
    auto response = co_await codec::fetch(stream, request.head, request.body, limits);
    if (!response)
        co_return Error{"It may have executed, but " + codec::describe_response_error(response.error().kind, stream)};
    if (response->too_large) co_return Error{"It may have executed, but the response is too large to compare"};
    co_return std::move(*response);
}

/// Runs the checks. The function for each check prints its result, and returns true if the check has passed.
class Checks {
 public:
    explicit Checks(const Plan& plan) : plan_(plan) {}

    bool first_request() {
        if (plan_.count_command) {
            count_ = run_count_command(*plan_.count_command);
            if (!count_) return report(count_command_failed());
        }
        return report(
            send("The first request", plan_.first, Role::new_operation, [&](auto subject, const auto& response) {
                first_ = response;
                return check_first(subject, response);
            }));
    }

    bool retries() {
        for (int replayed = 0; replayed < plan_.retries; ++replayed) {
            const auto check = [&](auto subject, const auto& response) {
                return check_retry(subject, response, first_, replayed);
            };
            const auto name = fmt::format("Retry {} of {}", replayed + 1, plan_.retries);
            const auto verdict = send(name, plan_.first, Role::repeat, check);
            if (!verdict.passed()) return report(verdict);
        }
        print_result("ok", fmt::format("Each retry receives the replay ({0} of {0})", plan_.retries));
        return true;
    }

    bool changed_body() {
        const auto check = [&](auto subject, const auto& response) {
            return check_changed_body(subject, response, first_);
        };
        return report(send("The request with a changed body", *plan_.changed_body, Role::repeat, check));
    }

    bool refreshed_credential() {
        const auto check = [&](auto subject, const auto& response) {
            return check_refreshed_credential(subject, response, first_);
        };
        return report(send("The retry with a refreshed credential", *plan_.refreshed_credential, Role::repeat, check));
    }

    bool other_caller() {
        return report(send("The other caller", *plan_.other_caller, Role::other_caller, check_other_caller));
    }

    bool receipts() {
        auto request = *plan_.to_service;
        bool is_repeat = false;
        const auto check = [&](auto subject, const auto& response) {
            return check_receipt(subject, response, is_repeat);
        };
        if (!report(send("A new operation at the service", request, Role::new_operation, check))) return false;
        is_repeat = true;
        request.head.fields.set("Idempotency-Attempt", "2");
        return report(send("The second attempt of that operation", request, Role::repeat_at_service, check));
    }

    bool rollback() {
        auto verdict =
            send("The request of the rollback check", plan_.rollback->rejected, Role::rejected, check_rejected);
        // A request that fails before its first write also leaves the count unchanged. The control shows that this
        // request can succeed with the same stored data, and that the count then includes its writes.
        if (verdict.passed())
            verdict =
                send("The control of the rollback check", plan_.rollback->control, Role::new_operation, check_control);
        if (!verdict.passed()) return report(verdict);
        print_result("ok", "A rejected receipt leaves the count unchanged, and the control then raises it",
                     "Notice: confirm in the log of the service or its database that the constraint caused the 5xx.\n"
                     "If the handler has steps, only the first rejected call of `once` was checked.");
        return true;
    }

    bool count_has_failed() const { return count_has_failed_; }

 private:
    using Check = std::function<Verdict(std::string_view subject, const Response&)>;

    Verdict send(std::string_view subject, const Request& request, Role role, const Check& check) {
        const auto response = fetch(request);
        if (!response) {
            return {Verdict::Kind::inconclusive,
                    fmt::format("{} has no usable response, so the result is inconclusive.", subject),
                    response.error().message + "."};
        }
        auto verdict = check(subject, *response);
        if (!plan_.count_command) return verdict;

        const auto before = *count_;
        count_ = run_count_command(*plan_.count_command);
        if (!count_) return verdict.passed() ? count_command_failed() : verdict;
        if (auto counted = check_count(subject, role, before, *count_); verdict.passed() && !counted.passed()) {
            verdict = std::move(counted);
            count_has_failed_ = true;
        }
        // Only the user knows how much one execution adds, and can see that a gateway has copied a new operation.
        if (!verdict.passed() || role == Role::new_operation) {
            verdict.advice += fmt::format("{}The count was {} before this request, and {} after it.",
                                          verdict.advice.empty() ? "" : "\n", before, *count_);
        }
        return verdict;
    }

    Result<Response, Error> fetch(const Request& request) {
        upstream::PoolOptions options;
        options.servers = {request.server};
        options.tls = plan_.tls;
        options.connect = plan_.timeout / 2;  // This leaves time to try a second address.
        const std::pair origin(request.server.scheme, request.server.authority);
        auto& pool = pools_.try_emplace(origin, context_.get_executor(), std::move(options)).first->second;

        Result<Response, Error> result = Error{"It may have executed, but the response timed out"};
        auto task = fetch_once(pool, request, {plan_.timeout, plan_.timeout, 64U << 20});
        asio::co_spawn(context_, async::with_timeout(plan_.timeout, std::move(task)),
                       [&](const std::exception_ptr&, auto response) {
                           if (response) result = std::move(*response);
                           context_.stop();
                       });
        context_.restart();
        context_.run();
        return result;
    }

    const Plan& plan_;
    asio::io_context context_{1};
    /// A pool is kept between requests, so that they go to each address of the host in turn.
    std::map<std::pair<base::Endpoint::Scheme, std::string>, upstream::Pool> pools_;
    Response first_;
    std::optional<std::int64_t> count_;
    bool count_has_failed_ = false;
};

}  // namespace

bool run_checks(const Plan& plan) {
    announce(plan);
    Checks checks(plan);
    bool passed = checks.first_request();
    const auto should_run = [&](std::string_view name, bool is_requested, std::string_view option) {
        if (passed && is_requested) return true;
        const auto reason = is_requested ? "an earlier check did not pass" : fmt::format("add {}", option);
        print_result("skip", fmt::format("Not checked: {} ({})", name, reason));
        return false;
    };
    if (should_run("retries", true, "--retries")) passed = checks.retries();
    if (should_run("a changed body", plan.changed_body.has_value(), "--changed-body")) passed = checks.changed_body();
    if (should_run("a refreshed credential", plan.refreshed_credential.has_value(), "--refreshed-credential"))
        passed = checks.refreshed_credential();
    if (should_run("another caller", plan.other_caller.has_value(), "--other-caller")) passed = checks.other_caller();
    if (should_run("receipts", plan.to_service.has_value(), "--service-url")) passed = checks.receipts();
    // The count is read during the other checks, which report its failure.
    if (!checks.count_has_failed() && should_run("the count", plan.count_command.has_value(), "--count-command"))
        print_result("ok", "The first request raises the count, and no repeat does");
    if (should_run("the rollback", plan.rollback.has_value(), "--check-rollback")) passed = checks.rollback();
    return passed;
}

}  // namespace oncegate::cli::verify
