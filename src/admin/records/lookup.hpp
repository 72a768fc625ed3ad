#pragma once
// How people name records: by their id, or by route, scope and key as the client sent them.

#include <boost/json/value.hpp>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"
#include "base/result.hpp"
#include "config/config.hpp"
#include "core/record/record.hpp"
#include "core/record/scope.hpp"

namespace oncegate::admin {

/// 64 hexadecimal digits; nothing for anything else.
std::optional<core::RecordId> read_id(std::string_view hex);

/// Null when there is no such route, or it has no policy.
const config::Route* find_keyed_route(const config::Config& config, std::string_view name);

/// What an optional part of a scope is of which nothing was said. For one record that is absent: a wrong guess finds
/// none. Where all of a scope are meant, a wrong guess leaves most of them and looks like success.
enum class MissingPart : std::uint8_t { absent, rejected };

/// The scope that a route reads from a request with these values: `{"header:Authorization": "Bearer ..."}`; an optional
/// part that is null or empty is absent. What the route itself says (its name, its only method) may be left out.
/// `given` may be null. The error says what is missing or is no part of the scope, without any value.
Result<std::vector<core::ScopeValue>, Error> read_scope(const config::Route& route, const boost::json::value* given,
                                                        MissingPart missing = MissingPart::absent);

/// The key that a route reads from this text: as it is sent on the wire, or without the quotes of `key.syntax: string`.
/// An array holds the parts of a compound key. The limits of today do not count: the record may be of another day.
/// Nothing when `given` is neither.
std::optional<std::string> read_key(const core::KeyRule& rule, const boost::json::value& given);

/// The id at the call's place. A name from a log (`key_hash`) is looked up in the store, an id is taken as it is: there
/// may be no such record. The error is the answer to a call that names none.
Task<Result<core::RecordId, Response>> resolve_record_id(const Request& request);

}  // namespace oncegate::admin
