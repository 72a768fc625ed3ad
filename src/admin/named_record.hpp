#pragma once
// The record that a path names: by its id, or by the name that logs have for it.

#include <boost/asio/awaitable.hpp>

#include "admin/answer.hpp"
#include "admin/call.hpp"
#include "core/record.hpp"
#include "core/result.hpp"

namespace oncegate::admin {

/// The id at the call's place. A name from a log (`key_hash`) is looked up in the store, an id is taken as it is: there
/// may be no such record. The error is the answer to a call that names none.
boost::asio::awaitable<boost::system::result<core::RecordId, Answer>> named_record(const Call& call);

}  // namespace oncegate::admin
