#pragma once
// W3C Trace Context: where a request stands in its trace, whether this proxy tells of it, and what the next party
// reads.

#include <optional>
#include <string>
#include <string_view>

#include "config/config.hpp"
#include "http/message.hpp"
#include "http/span_context.hpp"

namespace oncegate::telemetry {

/// What a valid traceparent says; the texts lie in its value.
struct TraceParent {
    std::string_view trace;
    std::string_view span;
    bool sampled = false;
};

/// "00-" 32 hex "-" 16 hex "-" 2 hex, neither id all zero; of a later version what it has in common with that.
std::optional<TraceParent> read_traceparent(std::string_view value);

/// A request's place in its trace.
struct Tracing {
    enum class Sampling : std::uint8_t {
        off,  ///< tracing is not configured
        not_sampled,
        sampled,
    };
    http::SpanContext span;      ///< the request's own; without Sampling::sampled the trace alone
    std::string_view parent;     ///< the caller's span, in the request's head; empty: it named none
    http::SpanContext original;  ///< of a replay: the request that its answer was recorded for, when that was traced
    Sampling sampling = Sampling::off;
};

/// The trace that a request belongs to: its caller's, or a new one. The caller's decision to trace it holds, else the
/// configured share does, by the trace id, so that all who look at it alike decide alike.
Tracing begin_trace(const http::Fields& received, const std::optional<config::Tracing>& options);

/// Puts what the next party is to know in `fields`, which are its request's. Sampled traces go on from the request's
/// own `child`; others pass through, or begin here.
void inject_trace(const Tracing& tracing, unsigned char child, http::Fields& fields);

/// `bytes` random bytes in lower-case hex; not for secrets.
std::string random_hex(std::size_t bytes);

/// Numbers of a request's child spans (core::SpanContext::child): each party has sixteen, the last for all that follow.
enum class Dependency : unsigned char { store = 0x10, upstream = 0x20, authorization = 0x30 };
constexpr unsigned char child_number(Dependency dependency, std::size_t call) {
    return static_cast<unsigned char>(static_cast<std::size_t>(dependency) + (call < 15 ? call : 15));
}

}  // namespace oncegate::telemetry
