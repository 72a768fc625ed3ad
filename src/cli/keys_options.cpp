#include "cli/keys_options.hpp"

#include <pwd.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cstdlib>

namespace oncegate::cli {

namespace {

using Form = KeysOptions::Form;
using Task = KeysOptions::Task;

std::string user_name() {
    for (const char* name : {"SUDO_USER", "USER", "LOGNAME"}) {
        if (const char* value = std::getenv(name); value != nullptr && *value != '\0') return value;
    }
    const auto* user = ::getpwuid(::geteuid());
    return user != nullptr ? user->pw_name : std::string();
}

class KeysCommands {
 public:
    KeysCommands(CLI::App& keys, KeysOptions& options) : keys_(keys), options_(options) {}

    CLI::App& add(Task task, const std::string& name, const std::string& what) {
        auto& command = *keys_.add_subcommand(name, what);
        auto& options = options_;
        command.callback([&options, task] { options.task = task; });
        command.add_option("--admin", options.admin_url, "the admin listener; else http://127.0.0.1:9901")
            ->type_name("URL");
        command.add_option("--token-file", options.token_file, "a file with the admin token")->type_name("FILE");
        command.add_option("-c,--config", options.config_file, "the program's configuration, which says both")
            ->type_name("FILE");
        command.add_flag_callback(
            "--json", [&options] { options.form = Form::json; }, "the answer as the admin API gives it");
        return command;
    }

    /// A command on one record.
    CLI::App& add_for_one(Task task, const std::string& name, const std::string& what) {
        auto& command = add(task, name, what);
        command.add_option("ID", options_.id,
                           "the record's id, or its key_hash in a log; or say --route, --scope and --key");
        add_scope(command);
        command.add_option("--key", options_.key, "the key as it was sent; repeated: the parts of a compound key")
            ->type_name("KEY")
            ->allow_extra_args(false);
        return command;
    }

    void add_scope(CLI::App& command) {
        command.add_option("--route", options_.route, "the route whose key it is")->type_name("NAME");
        command.add_option("--scope", options_.scope, "'header:Authorization=Bearer ...'; may be repeated")
            ->type_name("PART=VALUE")
            ->allow_extra_args(false);
    }

    void add_why(CLI::App& command) {
        command.add_option("--reason", options_.reason, "why; it is written into the program's log")->required();
        command.add_option("--by", options_.by, "who, for the log")->capture_default_str();
    }

 private:
    CLI::App& keys_;
    KeysOptions& options_;
};

}  // namespace

CLI::App* add_keys_command(CLI::App& program, KeysOptions& options) {
    options.by = user_name();
    auto* keys = program.add_subcommand("keys", "look into and mend records, through the admin API");
    keys->require_subcommand(1);
    KeysCommands commands(*keys, options);

    auto& list = commands.add(Task::list, "list", "records, roughly the youngest first");
    list.add_option("--state", options.state,
                    "in_flight, unknown, undelivered, completed, not_replayable or tombstone");
    list.add_option("--route", options.route, "of one route")->type_name("NAME");
    list.add_option("--limit", options.limit, "at most so many")->capture_default_str();
    list.add_option("--cursor", options.cursor, "go on behind a page: its `next`");

    commands.add_for_one(Task::show, "show", "one record with its response");

    auto& release =
        commands.add_for_one(Task::release, "release",
                             "take a record away: a retry is executed. Only when nothing can still be at work on it");
    release.add_option("--state", options.state,
                       "only while the record is in this state; needed for what was executed");
    commands.add_why(release);

    auto& resolve = commands.add_for_one(Task::resolve, "resolve",
                                         "give a record of unknown outcome its response, for every retry");
    resolve.add_option("--status", options.status, "the response's status")->required();
    resolve.add_option("--header", options.headers, "a header line, 'Name: value'; may be repeated")
        ->type_name("LINE")
        ->allow_extra_args(false);
    auto* body = resolve.add_option("--body", options.body, "the response's body")->type_name("TEXT");
    resolve.add_option("--body-file", options.body_file, "a file that holds it")->type_name("FILE")->excludes(body);
    commands.add_why(resolve);

    auto& redeliver =
        commands.add_for_one(Task::redeliver, "redeliver", "have the request that is kept beside a record sent again");
    redeliver.add_flag("--all", options.all,
                       "every one that was given up or waits for its next try; with --route those of one route");
    redeliver.add_flag("--perhaps-executed", options.perhaps_executed,
                       "also what may have been executed and is never repeated by itself: ask the service first");
    commands.add_why(redeliver);

    auto& erase = commands.add(Task::erase, "erase", "take away all records of one scope, or of a route");
    commands.add_scope(erase);
    erase.add_flag("--all", options.all, "instead of --scope: every record of the route, whoever's it is");
    commands.add_why(erase);
    return keys;
}

}  // namespace oncegate::cli
