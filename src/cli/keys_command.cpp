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
    std::string admin_url;  ///< URL of the admin API. If empty, the address in `config_file` or the default is used.
    std::string token_file;
    std::string config_file;
    bool json = false;  ///< print JSON instead of text

    // Options that select records. A single record is identified by its ID, or by its route, scope and idempotency key.
    // Commands that act on many records use some of these options as filters.
    std::string id;
    std::string route;
    std::vector<std::string> scope;  ///< --scope arguments, such as "caller=Bearer ..."
    std::vector<std::string> key;    ///< the idempotency key; one value per part if the key has several parts
    std::string state;
    bool all = false;              ///< select all records, limited to --route if that is set
    bool allow_duplicate = false;  ///< also redeliver requests that the upstream may already have executed
    std::string cursor;
    std::size_t limit = 100;

    // Why a record is being changed and by whom. The server logs both values for auditing.
    std::string reason;
    std::string actor;

    // The HTTP response that `keys resolve` stores in the record, to be replayed when the client retries.
    int status = 0;
    std::vector<std::string> headers;  ///< response headers, each in the form "Name: value"
    std::vector<std::string> trailers;
    std::string body;
    std::string body_file;
};

/// Thrown for invalid arguments or a request that the admin API rejects. The command then exits with code 1.
using BadInput = std::invalid_argument;

std::string read_file(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    if (!file) throw BadInput(fmt::format("cannot read file '{}'", path));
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
    if (error || !value.is_object())
        throw AdminUnreachable("the response is not a JSON object; the server may not be an admin listener");
    if (reply.status < 300) return std::move(value.get_object());
    auto detail = string_at(value.get_object(), "detail");
    if (detail.empty())
        detail = fmt::format("the server returned status {}; check that the address is that of the admin listener",
                             reply.status);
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
        if (!url.starts_with("http://")) throw BadInput("--admin: the admin listener only supports http:// URLs");
        server = *parsed;
    }
    if (!options.token_file.empty()) {
        admin.token = read_file(options.token_file);
        while (admin.token.ends_with('\n') || admin.token.ends_with('\r')) admin.token.pop_back();
    }
    return AdminClient(std::move(server), std::move(admin.token));
}

json::object scope_body(const KeysOptions& options) {
    if (options.route.empty()) throw BadInput("--route is required");
    json::object values;
    for (const auto& part : options.scope) {
        const auto equals = part.find('=');
        if (equals == std::string::npos) throw BadInput("--scope must be PART=VALUE, such as 'caller=...'");
        values[part.substr(0, equals)] = part.substr(equals + 1);
    }
    return {{"route", options.route}, {"scope", std::move(values)}};
}

/// Returns the admin API path of the record that `options` selects. If the user gave --key instead of a record ID, this
/// function first requests the ID from the admin API.
std::string record_path(const AdminClient& admin, const KeysOptions& options) {
    if (options.key.empty() == options.id.empty())
        throw BadInput("specify either a record ID or --route, --scope and --key");
    if (options.key.empty()) return "/v1/records/" + url_encode(options.id);
    auto body = scope_body(options);
    json::array parts(options.key.begin(), options.key.end());
    body["key"] = parts.size() == 1 ? parts.front() : json::value(std::move(parts));
    return "/v1/records/" + url_encode(string_at(parse_response(admin.post("/v1/records/lookup", body)), "id"));
}

/// Builds the JSON body of an admin request that modifies a record, by adding the values of --reason, --actor, --state
/// and --allow-duplicate to `body`.
json::object change_body(const KeysOptions& options, json::object body = {}) {
    body["reason"] = options.reason;
    if (!options.actor.empty()) body["actor"] = options.actor;
    if (!options.state.empty()) body["state"] = options.state;
    if (options.allow_duplicate) body["maybe_executed"] = true;
    return body;
}

json::array field_pairs(const std::vector<std::string>& lines, const std::string& option) {
    json::array pairs;
    for (const std::string_view line : lines) {
        const auto colon = line.find(':');
        if (colon == std::string_view::npos) throw BadInput(option + " must have the form 'Name: value'");
        pairs.push_back(json::array{line.substr(0, colon), base::trim_ows(line.substr(colon + 1))});
    }
    return pairs;
}

json::object supplied_response(const KeysOptions& options) {
    auto headers = field_pairs(options.headers, "--header");
    auto trailers = field_pairs(options.trailers, "--trailer");
    const auto body = options.body_file.empty() ? options.body : read_file(options.body_file);
    return {{"status", options.status},
            {"headers", std::move(headers)},
            {"trailers", std::move(trailers)},
            {"body", base::encode_base64(body)}};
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

/// Prints the body of a successful admin API response unchanged. Serialising the parsed JSON again could round the
/// numbers in a recovery point (progress data that the upstream saved in the record).
void print_json(const AdminReply& reply) {
    parse_response(reply);
    std::cout << reply.body << '\n';
}

void list_records(const AdminClient& admin, KeysOptions query) {
    if (query.limit == 0) throw BadInput("--limit must be at least 1");
    if (query.json) return print_json(fetch_page(admin, query, query.limit));
    std::cout << format_table(fetch_records(admin, query, query.limit));
    if (!query.cursor.empty())
        std::cerr << "There may be more records. Increase --limit or continue with --cursor '" << query.cursor << "'\n";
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
    const auto route = string_at(result, "route");  // empty if the server could not decode the stored record
    if (!route.empty()) fmt::print("{} ", route);
    fmt::print("{}: {} -> {}\n", string_at(result, "id"), string_at(result, "was"), string_at(result, "now"));
}

/// Implements `keys redeliver`, which schedules stored requests to be sent to the upstream again. With --all, it makes
/// one admin API call per record, so that the server logs a separate audit entry for each.
void redeliver_records(const AdminClient& admin, const KeysOptions& options) {
    if (!options.all) return update_record(admin, options, "/redeliver");
    if (!options.id.empty() || !options.key.empty())
        throw BadInput("--all cannot be combined with a record ID or --key");
    std::size_t due = 0;
    std::size_t superseded = 0;
    std::size_t skipped = 0;
    auto query = options;
    // Process `in_flight` records before `undelivered` ones. Redelivery changes an `undelivered` record to `in_flight`,
    // so the opposite order would process that record twice.
    for (const char* state : {"in_flight", "undelivered"}) {
        query.state = state;
        for (const auto& record : fetch_records(admin, query, std::numeric_limits<std::size_t>::max())) {
            const auto& delivery = record.at("delivery");
            if (delivery.is_null()) continue;  // The record has no stored request to redeliver.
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
    std::cout << due << (due == 1 ? " request" : " requests") << " queued for redelivery\n";
    if (skipped == 0) return;
    std::cout << skipped << (skipped == 1 ? " request skipped because it" : " requests skipped because they")
              << " may have been executed; verify with the upstream "
              << "that they were not, then use --allow-duplicate\n";
}

void erase_records(const AdminClient& admin, const KeysOptions& options) {
    if (options.scope.empty() && !options.all)
        throw BadInput("specify --scope, or --all to erase every record of the route");
    if (!options.scope.empty() && options.all) throw BadInput("--all and --scope are mutually exclusive");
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
        // A scan that takes several requests can miss records that are updated in the meantime. Scan again until a pass
        // erases nothing or needs only one request.
        rescan = requests > 1 && erased > before;
    }
    const json::object counts{{"erased", erased}, {"in_flight", in_flight}};
    if (options.json) return fmt::print("{}\n", json::serialize(counts));
    std::cout << erased << (erased == 1 ? " record erased\n" : " records erased\n");
    if (in_flight > 0) std::cout << in_flight << " in-flight records skipped; run erase again after they finish\n";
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
        const bool uses_default_address = options.admin_url.empty() && options.config_file.empty();
        std::cerr << "oncegate: admin API request failed: " << failure.what()
                  << (uses_default_address ? "; set the admin address with -c FILE or --admin URL" : "") << '\n';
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
    command.add_option("--admin", options.admin_url, "URL of the admin listener (default: http://127.0.0.1:9901)")
        ->type_name("URL");
    command.add_option("--token-file", options.token_file, "Read the admin token from this file")->type_name("FILE");
    command.add_option("-c,--config", options.config_file, "Read the admin address and token from this configuration")
        ->type_name("FILE");
    command.add_flag("--json", options.json, "Print the result as JSON");
}

void add_scope_options(CLI::App& command, KeysOptions& options) {
    command.add_option("--route", options.route, "Route name")->type_name("NAME");
    command.add_option("--scope", options.scope, "Scope value, such as 'caller=Bearer ...' (repeatable)")
        ->type_name("PART=VALUE")
        ->allow_extra_args(false);
}

void add_record_options(CLI::App& command, KeysOptions& options) {
    command.add_option("ID", options.id,
                       "Record ID, or key_hash from a log; alternatively, use --route, --scope and --key");
    add_scope_options(command, options);
    command.add_option("--key", options.key, "Idempotency key; repeat for each part of a compound key")
        ->type_name("KEY")
        ->allow_extra_args(false);
}

void add_audit_options(CLI::App& command, KeysOptions& options) {
    command.add_option("--reason", options.reason, "Reason for the change, for the audit log")->required();
    command.add_option("--actor", options.actor, "Operator name, for the audit log")->capture_default_str();
}

}  // namespace

void add_keys_command(CLI::App& program, int& exit_code) {
    // The subcommand callbacks share ownership of the options, because they run after this function returns.
    const auto parsed = std::make_shared<KeysOptions>();
    auto& options = *parsed;
    options.actor = user_name();
    auto* keys = program.add_subcommand("keys", "Inspect and manage records through the admin API");
    keys->require_subcommand(1);
    const auto add = [&](const Command& run, const char* name, const char* help) -> CLI::App& {
        auto& command = *keys->add_subcommand(name, help);
        add_common_options(command, options);
        return *command.callback([run, parsed, &exit_code] { exit_code = run_command(run, *parsed); });
    };

    auto& list = add(list_records, "list", "List records, approximately newest first");
    list.add_option("--state", options.state,
                    "Filter by state: in_flight, unknown, undelivered, completed, not_replayable or tombstone");
    list.add_option("--route", options.route, "Filter by route")->type_name("NAME");
    list.add_option("--limit", options.limit, "Maximum number of records")->capture_default_str();
    list.add_option("--cursor", options.cursor, "Continue from the cursor returned with the previous page");

    auto& show = add(show_record, "show", "Show a record and its response");

    auto& release = add(release_record, "release",
                        "Delete a record so that a retry is executed; the original request must have ended");
    release.add_option(
        "--state", options.state,
        "Release the record only if it is in this state; required unless its state is 'unknown' or 'undelivered'");

    auto& resolve = add(resolve_record, "resolve", "Set the response to replay for a record with an unknown outcome");
    resolve.add_option("--status", options.status, "Response status code")->required();
    resolve.add_option("--header", options.headers, "Response header as 'Name: value' (repeatable)")
        ->type_name("LINE")
        ->allow_extra_args(false);
    resolve.add_option("--trailer", options.trailers, "Response trailer as 'Name: value' (repeatable)")
        ->type_name("LINE")
        ->allow_extra_args(false);
    auto* body = resolve.add_option("--body", options.body, "Response body")->type_name("TEXT");
    resolve.add_option("--body-file", options.body_file, "Read the response body from this file")
        ->type_name("FILE")
        ->excludes(body);

    auto& redeliver = add(redeliver_records, "redeliver", "Resend a stored request to the upstream");
    redeliver.add_flag("--all", options.all,
                       "Resend all dead letters and pending retries; use --route to limit this to one route");
    redeliver.add_flag("--allow-duplicate", options.allow_duplicate,
                       "Also resend requests that may have been executed; check the upstream first");

    auto& erase = add(erase_records, "erase", "Delete all records of a scope or route");
    add_scope_options(erase, options);
    erase.add_flag("--all", options.all, "Erase the route's records in every scope (instead of --scope)");

    for (auto* command : {&show, &release, &resolve, &redeliver}) add_record_options(*command, options);
    for (auto* command : {&release, &resolve, &redeliver, &erase}) add_audit_options(*command, options);
}

}  // namespace oncegate::cli
