#pragma once
// Who changed what, and why: one line in the program's log for each change that an operator asked for, whatever came of
// it and whatever log.level says. The key is not in it.

#include <string>
#include <string_view>

#include "admin/api/json_body.hpp"
#include "admin/api/request.hpp"
#include "core/record/record.hpp"

namespace oncegate::admin {

/// A change, as its request names it.
struct Deed {
    std::string action;    ///< "release"
    std::string reason;    ///< never empty
    std::string by;        ///< what the caller calls himself; empty: not said
    std::string record{};  ///< id in hexadecimal; of a whole scope, what its ids begin with and `*`; of a route `*`
    std::string key_hash{};
    std::string route{};
};

/// Takes `reason`, which is needed, and `by`.
Deed read_deed(std::string_view action, Members& members);
Deed read_deed(std::string_view action, const core::RecordId& id, const Call& call, Members& members);

/// How a change ended: for the caller, and in a few words for the log.
struct End {
    Answer answer;
    std::string outcome;  ///< what was done; what was not begins with "refused" or "failed"
};

/// Writes the line, and gives the answer.
Answer ended(const Call& call, const Deed& deed, End end);

}  // namespace oncegate::admin
