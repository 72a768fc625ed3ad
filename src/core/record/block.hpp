#pragma once
// Keeps a key blocked while its retries are refused. Otherwise a client that keeps retrying would reach the end of the
// TTL, and its next retry would execute again. Any refused request with the record's key and fingerprint counts as a
// retry, because the client may have new credentials. The replay of an error can count as a refusal too.

#include <span>

#include "core/policy/policy.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

/// Returns true if a refused retry must restart the TTL of all `records`. These are the redirects that its `key` has
/// followed, if any, and then the record at which they end. They can be out of date by `max_age`.
///
/// That is the case once a tenth of a TTL has passed, so any number of retries causes at most ten writes in a TTL. A
/// finished record is extended only for a random key, because a client may use a key such as "daily-report" again.
bool extends_block(std::string_view key, std::span<const Record> records, milliseconds max_age = {});

/// Returns true if the replay of `record` counts as a refusal for extends_block(). That is the case for a 408, 429 or
/// 5xx with a random key, because a client retries it although the service may have failed after its commit.
bool replay_extends_block(std::string_view key, const Record& record);

/// Returns the longest Retry-After with which a client retries before the block of `record` ends.
milliseconds longest_retry_after(const Record& record);

}  // namespace oncegate::core
