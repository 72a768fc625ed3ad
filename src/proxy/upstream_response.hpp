#pragma once
// What is the same for every forward, recorded or not: a connection, the final response head behind the interim ones,
// and what the connection is good for afterwards.

#include <chrono>
#include <optional>

#include "async/task.hpp"
#include "codec/http1/body_reader.hpp"
#include "codec/http1/head_reader.hpp"
#include "http/framing.hpp"
#include "proxy/request_context.hpp"
#include "upstream/pool.hpp"

namespace oncegate::proxy {

/// The final response head; interim ones go to the client on the way (R77, R124). A 101 counts as final and is for the
/// caller to judge. The stream's deadline is for all of it.
Task<codec::HeadOr<http::ResponseHead>> read_final_head(Downstream& client, net::BufferedStream& upstream);

/// Notes on the wait for it what came of an answer.
void note_answer(const codec::HeadOr<http::ResponseHead>& answer, telemetry::Timing& wait);

/// Whether the upstream's connection may carry another request after this response. Not when the response announces
/// content that by its status it cannot have (RFC 9110 §8.6): what follows could be taken for the next answer (R130).
bool connection_stays(const http::ResponseHead& head, const http::Framing& framing);

/// For how long the upstream says that it keeps the connection: `Keep-Alive: timeout=5`.
std::optional<std::chrono::seconds> kept_for(const http::Fields& fields);

/// Tells the operator and the pool that no response head came. A connection that served before and broke proves
/// nothing: it may just have reached the end of its idle time at the server.
void note_no_answer(const RequestContext& request, upstream::PooledConnection& upstream, const codec::NoHead& why);

/// The answer's body broke off, came too late or is malformed.
void note_cut_off(const RequestContext& request, std::string_view server, codec::BodyFault::Kind why);

}  // namespace oncegate::proxy
