#pragma once
// One client connection: its requests in turn, each to the handler that its route asks for. Metrics and access log of
// what clients ask are written here, once a request is over, and nowhere else.

#include <memory>
#include <optional>

#include "async/task.hpp"
#include "codec/http1/head_reader.hpp"
#include "idempotency/discovery/page.hpp"
#include "net/buffered_stream.hpp"
#include "proxy/request_context.hpp"
#include "proxy/worker.hpp"

namespace oncegate::proxy {

/// Lives in the frame of the coroutine that runs it.
class Session {
 public:
    /// `listener`: position in the configuration of the listener that accepted it.
    Session(Worker& worker, std::unique_ptr<net::Stream> stream, std::size_t listener);

    /// Takes what the listener asks for before HTTP (PROXY header, TLS), then serves requests until the connection
    /// ends. Never throws but on cancellation.
    Task<void> run();

    /// Whether so many connections beyond `limits.connections` are being told so that no more should be accepted: who
    /// is accepted gets an answer (R148).
    static bool many_are_refused(const ProcessContext& shared);

    /// True while it waits for the first byte of a request, or for what comes before HTTP: nothing is lost by closing
    /// it. A connection that has just been made has a moment to say what it came for, and one that had its last answer
    /// a moment to read it.
    bool idle();
    void close_idle();

 private:
    enum class Entered : std::uint8_t { yes, no };
    Task<Entered> enter();
    Task<void> serve_requests();
    Task<codec::Persistence> serve(http::RequestHead head);
    /// What stands against a request before its route is known.
    std::optional<core::Problem> objection_to(Downstream& client) const;
    /// The route whose keys a question is about, instead of the one that its target matches.
    Result<std::size_t, http::RouteTable::Miss> asked_about(const http::RequestHead& head) const;
    static core::Problem unrouted(Downstream& client, http::RouteTable::Miss why);
    /// Hands the request to its handler.
    Task<void> dispatch(Downstream& client, telemetry::RequestInfo& report);
    Task<void> refuse_head(const codec::NoHead& why);
    /// Answers a problem to a request that was not read.
    Task<void> refuse_unread(core::Problem problem);
    /// One connection too many: told so at once.
    Task<void> turn_away();
    void note_no_entrance(telemetry::Metrics::HandshakeStage what, const error_code& why);
    Task<void> refuse(Downstream& client, core::Problem problem);
    void write_report(telemetry::RequestInfo& report, const Downstream& client);
    const config::Server& server() const { return generation_->config().server; }
    void renew_generation() {
        if (generation_ != worker_.generation) generation_ = worker_.generation;
    }

    Worker& worker_;
    std::size_t listener_;
    std::shared_ptr<WorkerConfig> generation_;  ///< of the present request
    net::BufferedStream connection_;
    std::chrono::steady_clock::time_point opened_ = std::chrono::steady_clock::now();
    std::chrono::steady_clock::time_point began_{};
    telemetry::Metrics::Route* counts_;  ///< of the present request's route; never null
    net::Stream* entering_ = nullptr;    ///< the transport, while it has not brought what comes before HTTP
    std::optional<std::chrono::steady_clock::time_point> closing_since_;  ///< it has had its last answer
    bool idle_ = false;
    /// The last answer is on its way. What the client still sends, be it a stray CRLF, must be read off: a plain close
    /// would answer it with a reset, and that destroys what the client has not read.
    bool answered_ = false;
};

}  // namespace oncegate::proxy
