#pragma once
// Collects the facts about one request with an unsafe method, and reports them to the WriteTable.

#include "config/config.hpp"
#include "core/credentials/selection.hpp"
#include "observe/body_hash.hpp"
#include "observe/table.hpp"
#include "telemetry/metrics.hpp"

namespace oncegate::observe {

/// Returns the current time in the unit of WriteTable.
std::int64_t steady_ms();

/// Observes a request without affecting it. The constructor's arguments must outlive the object. Not thread-safe.
class Observer {
 public:
    Observer(WriteTable& table, const config::Route& route, const http::RequestHead& head,
             const telemetry::RequestInfo& info, telemetry::Metrics::Route& metrics);

    /// Identifies the write by the values that its policy has computed. `key` is empty with the key source `content`.
    void on_identity(std::string_view key, const std::vector<core::ScopeValue>& scope,
                     const core::CredentialValues& credentials, const base::Digest& fingerprint);
    /// Unless on_identity() was called, identifies the caller and starts to hash the body.
    void on_passthrough(const core::ScopeSource& source);
    /// Adds the next part of the body. It has no effect before on_passthrough().
    void on_body(std::string_view data, bool is_last);
    /// Counts the write. `status` is 0 if there is no response. Only the first call has an effect. It must precede the
    /// response, so that an immediate retry does not find the write running.
    void on_end(int status);

 private:
    void add_caller(const core::Policy& policy, const std::vector<core::ScopeValue>& scope,
                    const core::CredentialValues& credentials);
    void begin(const base::Digest& digest);

    WriteTable& table_;
    const config::Route& route_;
    const http::RequestHead& head_;
    const telemetry::RequestInfo& info_;
    telemetry::Metrics::Route& metrics_;
    Write write_;
    std::size_t hash_ = 0;
    std::unique_ptr<BodyHash> body_;
    bool has_ended_ = false;
};

}  // namespace oncegate::observe
