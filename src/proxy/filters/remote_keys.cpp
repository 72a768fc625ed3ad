#include "proxy/filters/remote_keys.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <boost/asio/this_coro.hpp>
#include <mutex>

#include "async/counters.hpp"
#include "base/clock.hpp"
#include "base/jwt/parser.hpp"
#include "config/addresses.hpp"
#include "upstream/fetch.hpp"

namespace oncegate::proxy {

namespace {

using KeyClock = base::SteadyClock;
using ProviderTls = std::shared_ptr<const net::TlsClient>;

/// The timeout for connecting to the provider, and again for its response.
constexpr std::chrono::seconds provider_timeout{3};
constexpr std::size_t max_provider_document_bytes = 1U << 20;
/// The minimum interval between fetches that tokens cause, and between retries while cached keys exist.
constexpr std::chrono::milliseconds key_fetch_cooldown{5'000};
/// The interval at which a request checks whether a fetch, possibly on another thread, has ended.
constexpr std::chrono::milliseconds key_fetch_poll_interval{20};

Task<Result<std::string, Error>> get_provider_document(const std::string& url, const ProviderTls& tls) {
    const auto parsed = config::parse_key_url(url);
    if (!parsed) co_return parsed.error();
    upstream::PoolOptions options;
    options.servers.push_back(parsed->server);
    options.tls = tls;
    options.connect = provider_timeout;
    const auto executor = co_await asio::this_coro::executor;
    upstream::Pool pool(executor, std::move(options));

    http::RequestHead head;
    head.method = "GET";
    head.target = parsed->target;
    head.fields.add("Accept", "application/json, application/jwk-set+json");
    head.fields.add("Accept-Encoding", "identity");
    head.fields.add("User-Agent", "oncegate");
    const codec::FetchLimits limits{provider_timeout, provider_timeout, max_provider_document_bytes};
    auto response = co_await upstream::fetch(pool, std::move(head), "", limits);
    pool.shut_down();
    if (!response) co_return Error{response.error().message};
    if (response->head.status != 200) co_return Error{fmt::format("{} returned status {}", url, response->head.status)};
    co_return Result<std::string, Error>(boost::system::in_place_value, std::move(response->body));
}

/// Validates a discovery document and returns its `jwks_uri` (OpenID Connect Discovery 1.0, section 4.3).
Result<std::string, Error> read_jwks_uri(std::string_view text, const std::string& issuer) {
    const auto document = base::parse_jwt_object(text);
    if (!document) return Error{"the discovery document is not a JSON object"};
    const auto named = base::string_member(document->members, "issuer").value_or("");
    if (named != issuer)
        return Error{fmt::format("the discovery document names a different issuer, '{}'", named.substr(0, 200))};
    const auto uri = base::string_member(document->members, "jwks_uri");
    if (!uri) return Error{"the discovery document has no jwks_uri"};
    // A remote provider must not be able to direct requests to plain HTTP services on this host.
    if (issuer.starts_with("https:") && !uri->starts_with("https:")) return Error{"jwks_uri must use https"};
    return {boost::system::in_place_value, *uri};
}

/// Returns the usable keys of a JWK Set. The result is empty if the provider has withdrawn all of them.
Result<base::SharedTokenKeys, Error> read_published_keys(std::string_view text) {
    const auto document = base::parse_jwt_object(text);
    const auto* list = document ? document->members.if_contains("keys") : nullptr;
    if (list == nullptr || !list->is_array()) return Error{"the response is not a JWK Set"};
    auto keys = std::make_shared<std::vector<base::TokenKey>>();
    if (auto parsed = base::parse_token_keys(text)) *keys = std::move(*parsed);
    // Anyone could sign tokens with a published HMAC secret.
    std::erase_if(*keys, [](const base::TokenKey& key) { return key.type == base::TokenKey::Type::secret; });
    return base::SharedTokenKeys(std::move(keys));
}

Task<Result<base::SharedTokenKeys, Error>> download_keys(const RemoteKeys::Source& source, const ProviderTls& tls) {
    std::string url = source.url;
    if (source.is_issuer) {
        if (url.ends_with('/')) url.pop_back();
        url += "/.well-known/openid-configuration";
        const auto metadata = co_await get_provider_document(url, tls);
        if (!metadata) co_return metadata.error();
        const auto uri = read_jwks_uri(*metadata, source.url);
        if (!uri) co_return uri.error();
        url = *uri;
    }
    const auto document = co_await get_provider_document(url, tls);
    if (!document) co_return document.error();
    co_return read_published_keys(*document);
}

}  // namespace

struct RemoteKeys::Cache {
    std::mutex mutex;  ///< Guards `keys`.
    base::SharedTokenKeys keys = std::make_shared<const std::vector<base::TokenKey>>();
    std::atomic<bool> current = false;
    std::atomic<KeyClock::time_point> fetched_at{KeyClock::time_point::min()};  ///< The end of the last fetch.
    std::atomic<std::uint64_t> fetching = 0;  ///< A reservation of this counter is the right to fetch.
    KeyClock::time_point demanded_at = KeyClock::time_point::min();  ///< Guarded by that reservation.
};

RemoteKeys::RemoteKeys(Source source, std::shared_ptr<const net::TlsClient> tls, const RemoteKeys* shared)
    : source_(std::move(source)),
      tls_(std::move(tls)),
      cache_(shared != nullptr ? shared->cache_ : std::make_shared<Cache>()) {}

base::SharedTokenKeys RemoteKeys::keys() const {
    const std::lock_guard lock(cache_->mutex);
    return cache_->keys;
}

bool RemoteKeys::is_current() const { return cache_->current; }

Task<void> RemoteKeys::refresh_if_due(std::chrono::milliseconds max_age, telemetry::Metrics& metrics,
                                      telemetry::Logger& log) const {
    if (!is_current()) max_age = std::min(max_age, key_fetch_cooldown);
    if (!keys()->empty() && KeyClock::now() < cache_->fetched_at.load() + max_age) co_return;
    async::Reservation reservation(cache_->fetching);
    if (reservation.grow_to(1, 1)) co_await refresh(metrics, log);
}

Task<void> RemoteKeys::refresh_on_demand(telemetry::Metrics& metrics, telemetry::Logger& log) const {
    const auto last_fetch = cache_->fetched_at.load();
    async::Reservation reservation(cache_->fetching);
    Timer timer(co_await asio::this_coro::executor);
    while (!reservation.grow_to(1, 1)) {
        timer.expires_after(key_fetch_poll_interval);
        co_await timer.async_wait(use_task);
        if (cache_->fetched_at.load() != last_fetch) co_return;
    }
    if (KeyClock::now() < cache_->demanded_at + key_fetch_cooldown) co_return;
    co_await refresh(metrics, log);
    cache_->demanded_at = KeyClock::now();
}

Task<void> RemoteKeys::refresh(telemetry::Metrics& metrics, telemetry::Logger& log) const {
    const auto fetched = co_await download_keys(source_, tls_);
    const bool usable = fetched && !(*fetched)->empty();
    if (fetched) {
        const std::lock_guard lock(cache_->mutex);
        cache_->keys = *fetched;
    }
    cache_->current = usable;
    cache_->fetched_at = KeyClock::now();
    if (!usable)
        log.warn_throttled("JWT keys from " + source_.url,
                           fetched ? "the JWK Set has no usable public key" : fetched.error().message);
    ++(usable ? metrics.jwks_successes : metrics.jwks_failures);
}

}  // namespace oncegate::proxy
