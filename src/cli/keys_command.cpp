#include "cli/keys_command.hpp"

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <fstream>
#include <iostream>
#include <iterator>
#include <stdexcept>
#include <utility>

#include <fmt/format.h>
#include <pwd.h>
#include <unistd.h>
#include <CLI/CLI.hpp>
#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>
#include <cstdlib>
#include <functional>
#include <limits>
#include <memory>
#include <vector>
#include "base/text/ascii.hpp"
#include "base/text/base64.hpp"
#include "cli/admin_client.hpp"
#include "cli/config_commands.hpp"
#include "cli/exit_code.hpp"
#include "cli/keys_output.hpp"
#include "config/addresses.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

struct KeysOptions {
    std::string admin_url;  ///< empty: as config_file says, or the default
    std::string token_file;
    std::string config_file;
    bool json = false;  ///< print JSON instead of text

    // Which records: one by its id, or by route, scope and key; for a list and an erasure some of these alone.
    std::string id;
    std::string route;
    std::vector<std::string> scope;  ///< "header:Authorization=Bearer ..."
    std::vector<std::string> key;    ///< several: the parts of a compound key
    std::string state;
    bool all = false;              ///< that --route leaves
    bool allow_duplicate = false;  ///< redeliver requests that may have been executed
    std::string cursor;
    std::size_t limit = 100;

    // Of a change.
    std::string reason;
    std::string actor;

    // Of a resolution.
    int status = 0;
    std::vector<std::string> headers;  ///< "Name: value"
    std::string body;
    std::string body_file;
};

/// Invalid arguments, or a request that the admin API rejects. The exit code is 1.
using BadInput = std::invalid_argument;

std::string read_file(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    if (!file) throw BadInput(fmt::format("the file {} cannot be read", path));
    return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

std::string url_encode(const std::string& text) { return boost::urls::encode(text, boost::urls::unreserved_chars); }

/// Returns a string member, or an empty string if the member is missing or has another type.
std::string string_at(const json::object& object, std::string_view name) {
    const auto* value = object.if_contains(name);
    return value != nullptr && value->is_string() ? std::string(value->get_string()) : std::string();
}

/// Returns the body of a successful response. Throws BadInput or AdminUnreachable for any other response.
json::object parse_response(const AdminReply& reply) {
    boost::system::error_code error;
    auto value = json::parse(reply.body, error);
    if (error || !value.is_object()) throw AdminUnreachable("its answer is not understood: is it an admin listener?");
    if (reply.status < 300) return std::move(value.get_object());
    auto detail = string_at(value.get_object(), "detail");
    if (detail.empty()) detail = fmt::format("status {}", reply.status);
    if (reply.status >= 500) throw AdminUnreachable(detail);
    throw BadInput(detail);
}

AdminClient make_client(const KeysOptions& options) {
    config::Admin admin;
    if (!options.config_file.empty()) {
        auto config = load_or_report(options.config_file);
        if (!config) throw BadInput(options.config_file + " has errors");
        admin = std::move(config->admin);
    }
    auto server = local_endpoint(admin.bind);
    if (!options.admin_url.empty()) {
        const bool bare = options.admin_url.find("://") == std::string::npos;
        const auto url = (bare ? "http://" : "") + options.admin_url;
        const auto parsed = config::parse_server(url);
        if (!parsed) throw BadInput("--admin: " + parsed.error().message);
        if (!url.starts_with("http://")) throw BadInput("--admin: the admin listener speaks plain http");
        server = *parsed;
    }
    if (!options.token_file.empty()) {
        admin.token = read_file(options.token_file);
        while (admin.token.ends_with('\n') || admin.token.ends_with('\r')) admin.token.pop_back();
    }
    return AdminClient(std::move(server), std::move(admin.token));
}

json::object scope_body(const KeysOptions& options) {
    if (options.route.empty()) throw BadInput("--route is needed: whose key it is");
    json::object values;
    for (const auto& part : options.scope) {
        const auto equals = part.find('=');
        if (equals == std::string::npos) throw BadInput("--scope is written PART=VALUE, 'header:Authorization=...'");
        values[part.substr(0, equals)] = part.substr(equals + 1);
    }
    return {{"route", options.route}, {"scope", std::move(values)}};
}

/// Returns the API path of the selected record. Looks up its ID if the options give a key.
std::string record_path(const AdminClient& admin, const KeysOptions& options) {
    if (options.key.empty() == options.id.empty())
        throw BadInput("say which record: by its ID, or by --route, --scope and --key");
    if (options.key.empty()) return "/v1/records/" + url_encode(options.id);
    auto body = scope_body(options);
    json::array parts(options.key.begin(), options.key.end());
    body["key"] = parts.size() == 1 ? parts.front() : json::value(std::move(parts));
    return "/v1/records/" + url_encode(string_at(parse_response(admin.post("/v1/records/lookup", body)), "id"));
}

/// Adds the audit members and the preconditions of a change to `body`.
json::object change_body(const KeysOptions& options, json::object body = {}) {
    body["reason"] = options.reason;
    if (!options.actor.empty()) body["actor"] = options.actor;
    if (!options.state.empty()) body["state"] = options.state;
    if (options.allow_duplicate) body["maybe_executed"] = true;
    return body;
}

json::object supplied_response(const KeysOptions& options) {
    json::array headers;
    for (const std::string_view line : options.headers) {
        const auto colon = line.find(':');
        if (colon == std::string_view::npos) throw BadInput("--header is written 'Name: value'");
        headers.push_back(json::array{line.substr(0, colon), base::trim_ows(line.substr(colon + 1))});
    }
    const auto body = options.body_file.empty() ? options.body : read_file(options.body_file);
    return {{"status", options.status}, {"headers", std::move(headers)}, {"body", base::encode_base64(body)}};
}

AdminReply fetch_page(const AdminClient& admin, const KeysOptions& query, std::size_t limit) {
    constexpr std::size_t page_max = 1000;
    return admin.get(fmt::format("/v1/records?state={}&route={}&cursor={}&limit={}", url_encode(query.state),
                                 url_encode(query.route), url_encode(query.cursor), std::min(limit, page_max)));
}

/// Fetches up to `limit` records and advances `query.cursor`, which is empty after the last page.
json::array fetch_records(const AdminClient& admin, KeysOptions& query, std::size_t limit) {
    json::array records;
    do {
        auto page = parse_response(fetch_page(admin, query, limit - records.size()));
        for (auto& record : page.at("records").as_array()) records.push_back(std::move(record));
        query.cursor = string_at(page, "next");
    } while (!query.cursor.empty() && records.size() < limit);
    return records;
}

/// Prints a successful response unchanged, so that numbers in a recovery point keep their precision.
void print_json(const AdminReply& reply) {
    parse_response(reply);
    std::cout << reply.body << '\n';
}

void list_records(const AdminClient& admin, KeysOptions query) {
    if (query.limit == 0) throw BadInput("--limit must be at least 1");
    if (query.json) return print_json(fetch_page(admin, query, query.limit));
    std::cout << format_table(fetch_records(admin, query, query.limit));
    if (!query.cursor.empty()) std::cerr << "There may be more: --limit, or --cursor '" << query.cursor << "'\n";
}

void show_record(const AdminClient& admin, const KeysOptions& options) {
    const auto reply = admin.get(record_path(admin, options));
    if (options.json) return print_json(reply);
    std::cout << format_record(parse_response(reply));
}

void update_record(const AdminClient& admin, const KeysOptions& options, const char* action, json::object body = {}) {
    const auto reply = admin.post(record_path(admin, options) + action, change_body(options, std::move(body)));
    if (options.json) return print_json(reply);
    const auto result = parse_response(reply);
    const auto route = string_at(result, "route");  // empty if the record was unreadable
    if (!route.empty()) fmt::print("{} ", route);
    fmt::print("{} was {}, is {} now\n", string_at(result, "id"), string_at(result, "was"), string_at(result, "now"));
}

/// With --all, sends one request per record, so that each gets an audit line.
void redeliver_records(const AdminClient& admin, const KeysOptions& options) {
    if (!options.all) return update_record(admin, options, "/redeliver");
    if (!options.id.empty() || !options.key.empty()) throw BadInput("--all and a single record exclude each other");
    std::size_t due = 0;
    std::size_t superseded = 0;
    std::size_t skipped = 0;
    auto query = options;
    // A redelivered dead letter becomes in_flight, so the reverse order would process it twice.
    for (const char* state : {"in_flight", "undelivered"}) {
        query.state = state;
        for (const auto& record : fetch_records(admin, query, std::numeric_limits<std::size_t>::max())) {
            const auto& delivery = record.at("delivery");
            if (delivery.is_null()) continue;  // the record has no stored request
            const auto path = fmt::format("/v1/records/{}/redeliver", string_at(record.as_object(), "id"));
            const auto reply = admin.post(path, change_body(options));
            if (reply.status == 404 || reply.status == 409) {
                ++(!options.allow_duplicate && delivery.at("maybe_executed").as_bool() ? skipped : superseded);
            } else {
                parse_response(reply);
                ++due;
            }
        }
    }
    const json::object counts{{"due", due}, {"superseded", superseded}, {"maybe_executed", skipped}};
    if (options.json) return fmt::print("{}\n", json::serialize(counts));
    std::cout << due << " requests are due now\n";
    if (skipped == 0) return;
    std::cout << skipped << " were left, for they may have been executed. Ask the service; what was not done is "
              << "sent again with --allow-duplicate\n";
}

void erase_records(const AdminClient& admin, const KeysOptions& options) {
    if (options.scope.empty() && !options.all)
        throw BadInput("--scope is needed: whose records; or --all: every record of the route");
    if (!options.scope.empty() && options.all) throw BadInput("--all and --scope exclude each other");
    auto body = change_body(options, scope_body(options));
    body["all"] = options.all;
    if (options.all) body.erase("scope");
    std::int64_t erased = 0;
    std::int64_t in_flight = 0;
    for (bool rescan = true; rescan;) {
        const auto before = erased;
        in_flight = 0;
        int requests = 0;
        for (body["cursor"] = ""; !body["cursor"].is_null(); ++requests) {
            const auto result = parse_response(admin.post("/v1/records/erase", body));
            erased += result.at("erased").to_number<std::int64_t>();
            in_flight += result.at("in_flight").to_number<std::int64_t>();
            body["cursor"] = result.at("next");
        }
        rescan = requests > 1 && erased > before;  // a scan that spans requests can miss records that move
    }
    const json::object counts{{"erased", erased}, {"in_flight", in_flight}};
    if (options.json) return fmt::print("{}\n", json::serialize(counts));
    std::cout << erased << " records erased\n";
    if (in_flight > 0) std::cout << in_flight << " are in flight: erase again when they have ended\n";
}

void release_record(const AdminClient& admin, const KeysOptions& options) { update_record(admin, options, "/release"); }

void resolve_record(const AdminClient& admin, const KeysOptions& options) {
    update_record(admin, options, "/resolve", supplied_response(options));
}

using Command = std::function<void(const AdminClient&, const KeysOptions&)>;

int run_command(const Command& command, const KeysOptions& options) {
    try {
        command(make_client(options), options);
        return exit_ok;
    } catch (const AdminUnreachable& failure) {
        const bool by_default = options.admin_url.empty() && options.config_file.empty();
        std::cerr << "oncegate: the admin listener: " << failure.what()
                  << (by_default ? "; say where it is with -c FILE or --admin URL" : "") << '\n';
        return exit_runtime_error;
    } catch (const std::exception& failure) {
        std::cerr << "oncegate: " << failure.what() << '\n';
        return exit_bad_input;
    }
}

std::string user_name() {
    for (const char* name : {"SUDO_USER", "USER", "LOGNAME"}) {
        if (const char* value = std::getenv(name); value != nullptr && *value != '\0') return value;
    }
    const auto* user = ::getpwuid(::geteuid());
    return user != nullptr ? user->pw_name : std::string();
}

void add_common_options(CLI::App& command, KeysOptions& options) {
    command.add_option("--admin", options.admin_url, "the admin listener; else http://127.0.0.1:9901")
        ->type_name("URL");
    command.add_option("--token-file", options.token_file, "a file with the admin token")->type_name("FILE");
    command.add_option("-c,--config", options.config_file, "the program's configuration, which says both")
        ->type_name("FILE");
    command.add_flag("--json", options.json, "the answer as the admin API gives it");
}

void add_scope_options(CLI::App& command, KeysOptions& options) {
    command.add_option("--route", options.route, "the route whose key it is")->type_name("NAME");
    command.add_option("--scope", options.scope, "'header:Authorization=Bearer ...'; may be repeated")
        ->type_name("PART=VALUE")
        ->allow_extra_args(false);
}

void add_record_options(CLI::App& command, KeysOptions& options) {
    command.add_option("ID", options.id,
                       "the record's id, or its key_hash in a log; or say --route, --scope and --key");
    add_scope_options(command, options);
    command.add_option("--key", options.key, "the key as it was sent; repeated: the parts of a compound key")
        ->type_name("KEY")
        ->allow_extra_args(false);
}

void add_audit_options(CLI::App& command, KeysOptions& options) {
    command.add_option("--reason", options.reason, "why; it is written into the program's log")->required();
    command.add_option("--actor", options.actor, "who, for the log")->capture_default_str();
}

}  // namespace

void add_keys_command(CLI::App& program, int& exit_code) {
    const auto parsed = std::make_shared<KeysOptions>();  // owned by the callbacks
    auto& options = *parsed;
    options.actor = user_name();
    auto* keys = program.add_subcommand("keys", "look into and mend records, through the admin API");
    keys->require_subcommand(1);
    const auto add = [&](const Command& run, const char* name, const char* help) -> CLI::App& {
        auto& command = *keys->add_subcommand(name, help);
        add_common_options(command, options);
        return *command.callback([run, parsed, &exit_code] { exit_code = run_command(run, *parsed); });
    };

    auto& list = add(list_records, "list", "records, roughly the youngest first");
    list.add_option("--state", options.state,
                    "in_flight, unknown, undelivered, completed, not_replayable or tombstone");
    list.add_option("--route", options.route, "of one route")->type_name("NAME");
    list.add_option("--limit", options.limit, "at most so many")->capture_default_str();
    list.add_option("--cursor", options.cursor, "go on behind a page: its `next`");

    auto& show = add(show_record, "show", "one record with its response");

    auto& release = add(release_record, "release",
                        "take a record away: a retry is executed. Only when nothing can still be at work on it");
    release.add_option("--state", options.state,
                       "only while the record is in this state; needed for what was executed");

    auto& resolve = add(resolve_record, "resolve", "give a record of unknown outcome its response, for every retry");
    resolve.add_option("--status", options.status, "the response's status")->required();
    resolve.add_option("--header", options.headers, "a header line, 'Name: value'; may be repeated")
        ->type_name("LINE")
        ->allow_extra_args(false);
    auto* body = resolve.add_option("--body", options.body, "the response's body")->type_name("TEXT");
    resolve.add_option("--body-file", options.body_file, "a file that holds it")->type_name("FILE")->excludes(body);

    auto& redeliver = add(redeliver_records, "redeliver", "have the request that is kept beside a record sent again");
    redeliver.add_flag("--all", options.all,
                       "every one that was given up or waits for its next try; with --route those of one route");
    redeliver.add_flag("--allow-duplicate", options.allow_duplicate,
                       "also what may have been executed and is never repeated by itself: ask the service first");

    auto& erase = add(erase_records, "erase", "take away all records of one scope, or of a route");
    add_scope_options(erase, options);
    erase.add_flag("--all", options.all, "instead of --scope: every record of the route, whoever's it is");

    for (auto* command : {&show, &release, &resolve, &redeliver}) add_record_options(*command, options);
    for (auto* command : {&release, &resolve, &redeliver, &erase}) add_audit_options(*command, options);
}

}  // namespace oncegate::cli
