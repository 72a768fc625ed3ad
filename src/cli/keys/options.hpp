#pragma once
// The command-line options of `oncegate keys`.

#include <cstddef>
#include <stdexcept>
#include <string>
#include <vector>

namespace oncegate::cli {

/// Thrown for invalid arguments or a request that the admin API rejects. The command then exits with code 1.
using BadInput = std::invalid_argument;

/// The filter of `GET /v1/records`. The admin API validates the values.
struct KeysFilter {
    std::vector<std::string> states;
    std::string route;
    std::string since;
    std::string until;
    std::string reason;
    std::string request_id;
    std::vector<std::string> labels;  ///< each in the form NAME=VALUE

    friend bool operator==(const KeysFilter&, const KeysFilter&) = default;
};

struct KeysOptions {
    std::string admin_url;  ///< URL of the admin API. If empty, the address in `config_file` or the default is used.
    std::string token_file;
    std::string config_file;
    bool json = false;  ///< print JSON instead of text

    // A single record is identified by its ID, or by `filter.route`, its scope and its idempotency key.
    std::string id;
    std::vector<std::string> scope;  ///< --scope arguments, such as "caller=Bearer ..."
    std::vector<std::string> key;    ///< the idempotency key; one value per part if the key has several parts

    KeysFilter filter;
    bool all = false;  ///< select records without a filter or scope
    std::string cursor;
    std::size_t limit = 100;

    bool dry_run = false;
    std::string confirm;           ///< the confirmation value that a dry run printed
    bool allow_duplicate = false;  ///< also redeliver requests that the upstream may already have executed

    // Why a record is being changed and by whom. The server logs both values for auditing.
    std::string reason;
    std::string actor;  ///< empty for the current user

    // The HTTP response that `keys resolve` stores in the record, to be replayed when the client retries.
    int status = 0;
    std::vector<std::string> headers;  ///< response headers, each in the form "Name: value"
    std::vector<std::string> trailers;
    std::string body;
    std::string body_file;
};

}  // namespace oncegate::cli
