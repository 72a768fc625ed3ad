// The rules that keep a key or refuse a replay without a setting. See "Credentials", "Recording" and "Expiry" in the
// policy reference.

#include "simulation/examples/driver.hpp"

namespace oncegate::simulation::example {

namespace {

void supplemented_credentials() {
    const auto resend = [](const std::string& first, const std::string& second, std::string_view result,
                           Where where = Where::current()) {
        new_key({}, true);
        send({.fields = first}, "201", where);
        send({.fields = second}, result, where);
        send({.fields = first}, "201 replayed", where);
    };
    const std::string token = "Authorization: Bearer 0123456789abcdef\n";
    begin({});
    resend("Signature: a", "Signature: b", "credentials-mismatch");
    resend("Cookie: authenticated=1; _shop=a", "Cookie: authenticated=1", "credentials-mismatch");
    resend(token + "X-Uid: a", token + "X-Uid: b", "credentials-mismatch");
    resend(token + "Prefer: tx=rollback", token + "Prefer: wait=1", "credentials-mismatch");
    resend(token + "Tl-Signature: a", token + "Tl-Signature: b", "201 replayed");
    resend(token + "Precognition: true", token + "Accept: */*", "credentials-mismatch");
    resend(token + "X-ARR-ClientCert: a", token + "X-ARR-ClientCert: b", "credentials-mismatch");
    resend("Cookie: _shop=a; _dd_s_v2=1", "Cookie: _shop=a; _dd_s_v2=2", "201 replayed");
    resend("Cookie: _shop=a; __hssc=1", "Cookie: _shop=a; __hssc=2; theme=dark", "201 replayed");
}

void errors_after_the_commit() {
    const auto resend = [](const Answer& first, std::string_view result, Where where = Where::current()) {
        new_key({first});
        send({}, std::to_string(first.status), where);
        send({}, result, where);
    };
    const std::string axios_error = R"({"statusCode":429,"code":"ERR_BAD_REQUEST"})";
    begin({});
    resend({429, "", axios_error}, "429 replayed");
    resend({429, "Retry-After: 1", axios_error}, "201");
    resend({503, "", "<title>Application Error</title><iframe>"}, "outcome-unknown");
    resend({524}, "outcome-unknown");
    begin({"record: { free_statuses: [add 429] }"});
    resend({429, "", axios_error}, "201");
    begin({"record: { free_statuses: [401, 429] }"});
    resend({429, "", axios_error}, "429 replayed");
    begin({"preset: stripe-v2\nkey: { syntax: any }"});
    resend({500}, "500 replayed");
    resend({502}, "outcome-unknown");
    resend({402}, "201");
}

void retried_block() {
    for (const auto* outcome : {"hold", "ask\nask: { get: '/status/{key}', not_done_after: 0s }"}) {
        begin({fmt::format("lease: 1s\nttl: 10s\nunknown_outcome: {}", outcome)});
        std::deque<Answer> answers(11, Answer{500});  // Each probe is inconclusive.
        answers.front().status = 0;
        new_key(answers);
        send({}, "upstream-failed");
        for (int count = 0; count < 10; ++count) {
            wait(std::chrono::seconds(std::stoi(send({}, "outcome-unknown").field("retry-after"))));
            wait(2s);
        }
        state().answers.clear();
        wait(12s);
        send({}, "201");
    }
}

const Request old_token{.fields = "Authorization: Bearer old"};
const Request new_token{.fields = "Authorization: Bearer new"};

Request at(Request request, std::string_view path) {
    request.line = fmt::format("POST {}", path);
    return request;
}

/// Sends `request` for three times the TTL of 10 seconds.
void keep_retrying(const Request& request, std::string_view result, Where where = Where::current()) {
    for (int count = 0; count < 10; ++count) {
        wait(3s);
        send(request, result, where);
    }
}

void block_retried_with_new_token() {
    begin({"lease: 1s\nttl: 10s"});
    for (const bool is_random : {false, true}) {
        new_key({{0}}, is_random);
        send(old_token, "upstream-failed");
        keep_retrying(new_token, "credentials-mismatch");
        for (int count = 0; count < 3; ++count) {
            wait(3s);
            send({.fields = old_token.fields, .body = "[]"}, "key-reused");
        }
        wait(2s);
        send(new_token, "201");
    }
    new_key({}, true);
    send(old_token, "201");
    keep_retrying(new_token, "credentials-mismatch");
    send(old_token, "201 replayed");

    new_key();
    send(old_token, "201");
    wait(8s);
    send(new_token, "credentials-mismatch");
    wait(3s);
    send(new_token, "201");

    begin({"lease: 1s\nttl: 10s\nunknown_outcome: fail"});
    new_key({{0}});
    send(old_token, "upstream-failed");
    keep_retrying(new_token, "credentials-mismatch");
}

void block_behind_redirect() {
    begin({"lease: 1s\nttl: 10s"});
    for (const bool is_random : {false, true}) {
        new_key({{307, "Location: /next"}, {0}}, is_random);
        send(old_token, "307");
        wait(8s);
        send(at(old_token, "/next"), "upstream-failed");
        send(at(old_token, "/next"), "outcome-unknown");
        keep_retrying(at(old_token, "/next"), "outcome-unknown");
        keep_retrying(new_token, "credentials-mismatch");
        keep_retrying(at(new_token, "/next"), "credentials-mismatch");
        send(old_token, "307 replayed");
        send(at(old_token, "/next"), "outcome-unknown");
        check_received(2);
    }
}

void refresh_behind_corrected_path() {
    const Answer redirect{308, "Location: /pay/\nSet-Cookie: session=old"};
    const auto follow = [](Where where = Where::current()) {
        const auto response = send(new_token, "308 replayed", where);
        check(response.field("set-cookie").empty() && response.body.empty(), where);
        check(response.field("location") == "/pay/", where);
    };
    begin({});
    for (const bool is_random : {false, true}) {
        for (const int status : {401, 201, 303, 402, 404, 500, 0}) {
            new_key({redirect, {status}}, is_random);
            send(old_token, "308");
            send(at(old_token, "/pay/"), status == 0 ? "upstream-failed" : std::to_string(status));
            follow();
            send(at(new_token, "/pay/"), status == 401 ? "201" : "credentials-mismatch");
            follow();
            send(at(new_token, "/pay/"), status == 401 ? "201 replayed" : "credentials-mismatch");
            check_received(status == 401 ? 3 : 2);
        }
        new_key({{303, "Location: /pay/"}}, is_random);
        send(old_token, "303");
        send(new_token, "credentials-mismatch");
    }
    new_key({redirect});
    send(old_token, "308");
    send(at(new_token, "/pay/"), "201");
    follow();
    send(at(new_token, "/pay/"), "201 replayed");
}

void block_behind_copied_redirect() {
    begin({"lease: 1s\nttl: 10s"});
    new_key({{308, "Location: /pay/"}, {401}, {0}});
    send(old_token, "308");
    send(at(old_token, "/pay/"), "401");
    send(new_token, "308 replayed");
    send(at(new_token, "/pay/"), "upstream-failed");
    keep_retrying(at(new_token, "/pay/"), "outcome-unknown");
    send({.fields = "Authorization: Bearer newer"}, "308 replayed");
    check_received(3);

    // A client that does not follow the redirect reaches the service again after the TTL.
    new_key({{308, "Location: /pay/"}});
    send(old_token, "308");
    wait(8s);
    send(new_token, "308 replayed");
    wait(3s);
    send({.fields = "Authorization: Bearer newer"}, "201");
}

void replayed_error() {
    begin({"lease: 1s\nttl: 10s"});
    for (const auto& error : {Answer{500}, Answer{429, "", R"({"statusCode":429,"code":"ERR_BAD_REQUEST"})"}}) {
        new_key({error}, true);
        send({}, std::to_string(error.status));
        const int recorded = metric("recorded_errors_total");
        keep_retrying({}, fmt::format("{} replayed", error.status));
        check(metric("recorded_errors_total") == recorded + 10);
        wait(11s);
        send({}, "201");
    }
    for (const auto& [status, is_random] : {std::pair{500, false}, {402, true}, {201, true}}) {
        new_key({{status}}, is_random);
        send({}, std::to_string(status));
        wait(8s);
        send({}, fmt::format("{} replayed", status));
        wait(3s);
        send({}, "201");
    }
    begin({"lease: 1s\nttl: 10s\nunknown_outcome: fail"});
    new_key({{0}}, true);
    send({}, "upstream-failed");
    keep_retrying({}, "upstream-failed replayed");
    check_received(1);
}

void issuer_with_path() {
    // An unverified token may have this form too, because claimed_caller() returns it unchanged.
    const auto issued = [](const std::string& caller) { return Request{.fields = "Authorization: jwt:" + caller}; };
    begin({});
    send(issued("https://api.test/login#7"), "201");
    send(issued("https://api.test/refresh#7"), "credentials-mismatch");
    send(issued("https://api.test/refresh#8"), "201");
}

void statuses_after_the_commit() {
    for (const auto* preset : {"stripe-v2", "aws-client-token"}) {
        begin({fmt::format("preset: {}\nkey: {{ from: 'header:Idempotency-Key', syntax: any }}", preset)});
        for (const int status : {302, 303}) {
            new_key({{status, "Location: /done"}});
            send({}, std::to_string(status));
            send({}, fmt::format("{} replayed", status));
        }
    }
    begin({});
    new_key({{522}});
    send({}, "522");
    send({}, "outcome-unknown");
}

void queued_request_with_new_token() {
    begin({"delivery: async"});
    send(old_token, "202");
    send(new_token, "credentials-mismatch");
    send(old_token, "202");
    wait(2s);
    send(new_token, "credentials-mismatch");
    check_received(1);
}

}  // namespace

void run_safe_default_examples() {
    supplemented_credentials();
    errors_after_the_commit();
    retried_block();
    block_retried_with_new_token();
    block_behind_redirect();
    refresh_behind_corrected_path();
    block_behind_copied_redirect();
    replayed_error();
    issuer_with_path();
    statuses_after_the_commit();
    queued_request_with_new_token();
}

}  // namespace oncegate::simulation::example
