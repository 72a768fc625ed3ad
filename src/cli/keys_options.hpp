#pragma once
// What the command line says of `oncegate keys`, as plain values.

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace CLI {  // NOLINT(readability-identifier-naming): the library's own name
class App;
}

namespace oncegate::cli {

struct KeysOptions {
    enum class Task : std::uint8_t { list, show, release, resolve, redeliver, erase };
    enum class Form : std::uint8_t { for_people, json };

    Task task = Task::list;
    std::string admin_url;  ///< empty: as config_file says, or the default
    std::string token_file;
    std::string config_file;
    Form form = Form::for_people;

    // Which records: one by its id, or by route, scope and key; for a list and an erasure some of these alone.
    std::string id;
    std::string route;
    std::vector<std::string> scope;  ///< "header:Authorization=Bearer ..."
    std::vector<std::string> key;    ///< several: the parts of a compound key
    std::string state;
    bool all = false;               ///< that --route leaves
    bool perhaps_executed = false;  ///< redelivered even so
    std::string cursor;
    std::size_t limit = 100;

    // Of a change.
    std::string reason;
    std::string by;

    // Of a resolution.
    int status = 0;
    std::vector<std::string> headers;  ///< "Name: value"
    std::string body;
    std::string body_file;
};

/// Adds the command to `program`; parsing fills `options`, which must stay where it is.
CLI::App* add_keys_command(CLI::App& program, KeysOptions& options);

}  // namespace oncegate::cli
