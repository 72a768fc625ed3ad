#pragma once
// The rules for stored requests. Two of them together prove that no acknowledged message is lost: each acknowledgement
// needs a stored message, and each removal of a stored message needs a reason that the manual gives.

#include "simulation/checker.hpp"

namespace oncegate::simulation {

/// Checks the write `call`, which has changed the store from `previous` to `key.snapshot`, and updates `key`.
void check_message_write(Key& key, const Snapshot& previous, std::string_view call);

/// Checks that the message of `key` is still in `current`. No run lasts until a dead letter expires.
void check_message_remains(const Key& key, const Snapshot& current);

/// Checks that the message was queued, held or finished at some time between the start of `request` and its
/// acknowledgement. A dead letter that could be sent does not suffice, because a resend must queue it.
void check_message_is_stored(const Key& key, const ClientRequest& request);

/// Checks that the upstream is handling no message of the entity of `key`, whose delivery starts now. The exceptions
/// are a fault of the instance that sent that message, and the end of the ten minutes after `timeouts.response`.
void check_entity_is_idle(const Key& key);

/// Checks that the discarded message of `key` arrived only after the attempt of a newer one had begun.
void check_was_not_overtaken(const Key& key);

/// Returns true if `order` explains the new dead letter of `key`: it was passed, or it was rejected and held up others.
bool is_dead_letter_for_order(const Key& key);

}  // namespace oncegate::simulation
