#include "cli/keys_command.hpp"

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value_to.hpp>
#include <fstream>
#include <iostream>
#include <iterator>
#include <stdexcept>
#include <utility>
#include <vector>

#include "base/text/ascii.hpp"
#include "base/text/base64.hpp"
#include "cli/admin_client.hpp"
#include "cli/command_line.hpp"
#include "cli/config_commands.hpp"
#include "cli/keys_output.hpp"
#include "config/addresses.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

using Task = KeysOptions::Task;

/// Exit code 1.
class BadInput : public std::runtime_error {
 public:
    using std::runtime_error::runtime_error;
};

std::string content_of(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    if (!file) throw BadInput("the file " + path + " cannot be read");
    return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

std::string in_query(std::string_view text) {
    constexpr std::string_view digits = "0123456789ABCDEF";
    std::string out;
    for (const char c : text) {
        const auto byte = static_cast<unsigned char>(c);
        if (base::is_alpha(c) || base::is_digit(c) || std::string_view("-._~").find(c) != std::string_view::npos) {
            out.push_back(c);
        } else {
            out.append("%").append(1, digits[byte >> 4]).append(1, digits[byte & 0xF]);
        }
    }
    return out;
}

/// The answer, unless the listener refuses.
json::object object_of(const AdminReply& reply) {
    boost::system::error_code error;
    auto value = json::parse(json::string_view(reply.body), error);
    if (error || !value.is_object()) throw AdminUnreachable("its answer is not understood: is it an admin listener?");
    auto answer = std::move(value.get_object());
    if (reply.status < 300) return answer;
    const auto* detail = answer.if_contains("detail");
    const auto text = detail != nullptr && detail->is_string() ? json::value_to<std::string>(*detail)
                                                               : "status " + std::to_string(reply.status);
    if (reply.status >= 500) throw AdminUnreachable(text);
    throw BadInput(text);
}

AdminClient client_of(const KeysOptions& options) {
    config::Admin admin;
    if (!options.config_file.empty()) {
        auto config = load_or_report(options.config_file);
        if (!config) throw BadInput(options.config_file + " has errors");
        admin = std::move(config->admin);
    }
    auto server = admin_address_of(admin);
    if (!options.admin_url.empty()) {
        const bool bare = options.admin_url.find("://") == std::string::npos;
        const auto url = (bare ? "http://" : "") + options.admin_url;
        const auto parsed = config::parse_server(url);
        if (!parsed) throw BadInput("--admin: " + parsed.error().message);
        if (!url.starts_with("http://")) throw BadInput("--admin: the admin listener speaks plain http");
        server = *parsed;
    }
    if (!options.token_file.empty()) {
        admin.token = content_of(options.token_file);
        while (admin.token.ends_with('\n') || admin.token.ends_with('\r')) admin.token.pop_back();
    }
    return AdminClient(std::move(server), std::move(admin.token));
}

/// One run of the command.
class Keys {
 public:
    explicit Keys(const KeysOptions& options) : options_(options), admin_(client_of(options)) {}

    void run() const {
        switch (options_.task) {
            case Task::list: return list();
            case Task::show: return show();
            case Task::release: return change("release", release());
            case Task::resolve: return change("resolve", resolution());
            case Task::redeliver: return options_.all ? redeliver_all() : change("redeliver", redelivery());
            case Task::erase: return erase();
        }
    }

 private:
    void list() const;
    void show() const;
    void change(const std::string& name, const json::object& body) const;
    std::vector<json::object> all_in(const std::string& state) const;
    void redeliver_all() const;
    struct Erased {
        int requests = 0;
        std::int64_t erased = 0;
        std::int64_t in_flight = 0;
    };
    Erased erase_once(json::object question) const;
    void erase() const;

    json::object why() const {
        json::object body{{"reason", options_.reason}};
        if (!options_.by.empty()) body["by"] = options_.by;
        return body;
    }
    json::object release() const {
        auto body = why();
        if (!options_.state.empty()) body["state"] = options_.state;
        return body;
    }
    json::object redelivery() const {
        auto body = why();
        if (options_.perhaps_executed) body["perhaps_executed"] = true;
        return body;
    }
    json::object resolution() const;
    json::object scope() const;
    /// As it was given, or looked up.
    std::string id() const;
    bool as_json() const { return options_.form == KeysOptions::Form::json; }

    const KeysOptions& options_;
    AdminClient admin_;
};

json::object Keys::scope() const {
    if (options_.route.empty()) throw BadInput("--route is needed: whose key it is");
    json::object values;
    for (const auto& part : options_.scope) {
        const auto equals = part.find('=');
        if (equals == std::string::npos) throw BadInput("--scope is written PART=VALUE, 'header:Authorization=...'");
        values[part.substr(0, equals)] = part.substr(equals + 1);
    }
    return {{"route", options_.route}, {"scope", std::move(values)}};
}

std::string Keys::id() const {
    const bool by_key = !options_.key.empty();
    if (by_key == !options_.id.empty()) throw BadInput("say which record: by its ID, or by --route, --scope and --key");
    if (!by_key) return options_.id;
    auto question = scope();
    json::array parts(options_.key.begin(), options_.key.end());
    question["key"] = parts.size() == 1 ? parts.front() : json::value(std::move(parts));
    const auto record = object_of(admin_.post("/v1/records/lookup", question));
    return json::value_to<std::string>(record.at("id"));
}

json::object Keys::resolution() const {
    json::array pairs;
    for (const auto& line : options_.headers) {
        const auto colon = line.find(':');
        if (colon == std::string::npos) throw BadInput("--header is written 'Name: value'");
        pairs.push_back(json::array{line.substr(0, colon), base::trim_ows(std::string_view(line).substr(colon + 1))});
    }
    auto body = why();
    body["status"] = options_.status;
    body["headers"] = std::move(pairs);
    body["body"] = base::encode_base64(options_.body_file.empty() ? options_.body : content_of(options_.body_file));
    return body;
}

void Keys::list() const {
    constexpr std::size_t page_max = 1000;
    if (options_.limit == 0) throw BadInput("--limit must be at least 1");
    json::array records;
    std::string next = options_.cursor;
    do {
        const auto room = std::min(options_.limit - records.size(), page_max);
        const auto reply =
            admin_.get("/v1/records?state=" + in_query(options_.state) + "&route=" + in_query(options_.route) +
                       "&cursor=" + in_query(next) + "&limit=" + std::to_string(room));
        auto page = object_of(reply);
        if (as_json()) {  // one page, as it came
            std::cout << reply.body << '\n';
            return;
        }
        for (auto& record : page.at("records").as_array()) records.push_back(std::move(record));
        next = page.at("next").is_string() ? json::value_to<std::string>(page.at("next")) : "";
    } while (!next.empty() && records.size() < options_.limit);
    std::cout << table_of(records);
    if (!next.empty()) std::cerr << "There may be more: --limit, or --cursor '" << next << "'\n";
}

void Keys::show() const {
    const auto reply = admin_.get("/v1/records/" + in_query(id()));
    const auto record = object_of(reply);
    std::cout << (as_json() ? reply.body + "\n" : sheet_of(record));
}

void Keys::change(const std::string& name, const json::object& body) const {
    const auto reply = admin_.post("/v1/records/" + in_query(id()) + "/" + name, body);
    const auto answer = object_of(reply);
    if (as_json()) {
        std::cout << reply.body << '\n';
        return;
    }
    const auto word = [&](const char* member) { return json::value_to<std::string>(answer.at(member)); };
    const std::string route = word("route");  // empty: the record could not be read
    std::cout << route << (route.empty() ? "" : " ") << word("id") << " was " << word("was") << ", is " << word("now")
              << " now\n";
}

/// Of --route, or of all. Collected first: what is changed moves in the list.
std::vector<json::object> Keys::all_in(const std::string& state) const {
    std::vector<json::object> records;
    std::string next;
    do {
        auto page = object_of(admin_.get("/v1/records?limit=1000&state=" + state +
                                         "&route=" + in_query(options_.route) + "&cursor=" + in_query(next)));
        for (auto& record : page.at("records").as_array()) records.push_back(std::move(record.as_object()));
        next = page.at("next").is_string() ? json::value_to<std::string>(page.at("next")) : "";
    } while (!next.empty());
    return records;
}

/// Each is asked for by itself, so that the log has a line for each.
void Keys::redeliver_all() const {
    if (!options_.id.empty() || !options_.key.empty()) throw BadInput("--all and a single record exclude each other");
    std::size_t due = 0;
    std::size_t moved_on = 0;
    std::size_t perhaps_executed = 0;
    // In this order, or those that were given up would be met again among those that wait.
    for (const char* state : {"in_flight", "undelivered"}) {
        for (const auto& record : all_in(state)) {
            const auto& delivery = record.at("delivery");
            if (delivery.is_null()) continue;  // a client waits for it
            const auto id = json::value_to<std::string>(record.at("id"));
            const auto reply = admin_.post("/v1/records/" + id + "/redeliver", redelivery());
            const bool is_refused = reply.status == 404 || reply.status == 409;
            if (!is_refused) {
                object_of(reply);
                ++due;
            } else if (!options_.perhaps_executed && delivery.at("perhaps_executed").as_bool()) {
                ++perhaps_executed;
            } else {
                ++moved_on;  // somebody else was quicker
            }
        }
    }
    if (as_json()) {
        std::cout << json::serialize(
                         json::object{{"due", due}, {"moved_on", moved_on}, {"perhaps_executed", perhaps_executed}})
                  << '\n';
        return;
    }
    std::cout << due << " requests are due now\n";
    if (perhaps_executed == 0) return;
    std::cout << perhaps_executed
              << " were left, for they may have been executed. Ask the service; what was not done is "
              << "sent again with --perhaps-executed\n";
}

/// One walk through all that is to go, in as many requests as it takes.
Keys::Erased Keys::erase_once(json::object question) const {
    Erased sum;
    for (json::value next = ""; !next.is_null(); ++sum.requests) {
        question["cursor"] = next;
        const auto answer = object_of(admin_.post("/v1/records/erase", question));
        sum.erased += answer.at("erased").to_number<std::int64_t>();
        sum.in_flight += answer.at("in_flight").to_number<std::int64_t>();
        next = answer.at("next");
    }
    return sum;
}

void Keys::erase() const {
    if (options_.scope.empty() && !options_.all)
        throw BadInput("--scope is needed: whose records; or --all: every record of the route");
    if (!options_.scope.empty() && options_.all) throw BadInput("--all and --scope exclude each other");
    auto question = scope();
    if (options_.all) {
        question.erase("scope");
        question["all"] = true;
    }
    for (const auto& member : why()) question[member.key()] = member.value();
    std::int64_t erased = 0;
    auto walk = erase_once(question);
    // What moved during a long walk can have been missed.
    for (; walk.requests > 1 && walk.erased > 0; walk = erase_once(question)) erased += walk.erased;
    erased += walk.erased;
    const auto in_flight = walk.in_flight;
    if (as_json()) {
        std::cout << json::serialize(json::object{{"erased", erased}, {"in_flight", in_flight}}) << '\n';
        return;
    }
    std::cout << erased << " records erased\n";
    if (in_flight > 0) std::cout << in_flight << " are in flight: erase again when they have ended\n";
}

}  // namespace

int run_keys(const KeysOptions& options) {
    try {
        Keys(options).run();
        return exit_ok;
    } catch (const AdminUnreachable& failure) {
        const bool by_default = options.admin_url.empty() && options.config_file.empty();
        std::cerr << "oncegate: the admin listener: " << failure.what()
                  << (by_default ? "; say where it is with -c FILE or --admin URL" : "") << '\n';
        return exit_could_not_run;
    } catch (const std::exception& failure) {
        std::cerr << "oncegate: " << failure.what() << '\n';
        return exit_bad_input;
    }
}

}  // namespace oncegate::cli
