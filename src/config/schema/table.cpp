// The definitions of all settings. Each array defines the keys of one mapping, in the order in which error messages
// list them. After a change, run tests/deploy/reference.py to update the reference.
//
// The loader does not read keywords and defaults from here, because they correspond to C++ enumerators and member
// initializers. tests/config/reference_test.cpp checks that they agree.

#include <chrono>

#include "config/schema/definition.hpp"

namespace oncegate::config {

namespace settings_table {
namespace {

using namespace std::chrono_literals;
using std::chrono::milliseconds;
using Scalar = ValueType::Scalar;
using Shape = ValueType::Shape;

constexpr auto day = 24h;
constexpr std::uint64_t kib = 1ULL << 10;
constexpr std::uint64_t mib = 1ULL << 20;
constexpr std::uint64_t gib = 1ULL << 30;
constexpr std::uint64_t tib = 1ULL << 40;

constexpr ValueType text(std::string_view label = "string") { return {.scalar = Scalar::text, .label = label}; }

constexpr ValueType one_of(std::string_view keywords) {
    return {.scalar = Scalar::keyword, .label = "{}", .keywords = keywords};
}

constexpr ValueType integer(std::uint64_t min, std::uint64_t max) {
    return {.scalar = Scalar::integer, .label = "integer ({})", .min = min, .max = max};
}

constexpr ValueType size(std::uint64_t min, std::uint64_t max, std::string_view label = "size ({})") {
    return {.scalar = Scalar::size, .label = label, .min = min, .max = max};
}

constexpr ValueType duration(milliseconds min, milliseconds max, std::string_view label = "duration ({})") {
    return {.scalar = Scalar::duration,
            .label = label,
            .min = static_cast<std::uint64_t>(min.count()),
            .max = static_cast<std::uint64_t>(max.count())};
}

constexpr ValueType duration_range(milliseconds min, milliseconds max, std::string_view label) {
    auto type = duration(min, max, label);
    type.scalar = Scalar::duration_range;
    return type;
}

constexpr ValueType or_mapping(ValueType type, std::span<const Definition> fields, std::string_view label = {}) {
    type.first_field = fields.data();
    type.field_count = fields.size();
    type.label = label;
    return type;
}

constexpr ValueType mapping(std::span<const Definition> fields) { return or_mapping({}, fields, "mapping"); }

constexpr ValueType with_keywords(ValueType type, std::string_view keywords, std::string_view label = {}) {
    type.keywords = keywords;
    type.label = label;
    return type;
}

constexpr ValueType collection(Shape shape, ValueType item, std::string_view label) {
    item.shape = shape;
    item.label = label;
    return item;
}

constexpr ValueType list(ValueType item, std::string_view label) { return collection(Shape::list, item, label); }

constexpr ValueType single_or_list(ValueType item, std::string_view label) {
    return collection(Shape::single_or_list, item, label);
}

constexpr ValueType by_name(ValueType item, std::string_view label = "mapping of names to settings") {
    return collection(Shape::by_name, item, label);
}

constexpr ValueType by_problem_type(ValueType item, std::string_view label) {
    return collection(Shape::by_problem_type, item, label);
}

constexpr ValueType nullable(ValueType type) {
    type.blank = ValueType::Blank::absent;
    return type;
}

constexpr ValueType store_location(ValueType type) {
    type.selects_store = true;
    return type;
}

constexpr ValueType blank_is_empty(ValueType type) {
    type.blank = ValueType::Blank::empty;
    return type;
}

constexpr ValueType boolean{.scalar = Scalar::boolean, .label = "boolean"};
constexpr ValueType fraction{.scalar = Scalar::fraction, .label = "number (0–1)"};
constexpr ValueType status{.scalar = Scalar::status};
constexpr ValueType free_status{.scalar = Scalar::free_status};
constexpr ValueType file_path = text("file path");
constexpr ValueType header_names = list(text(), "list of header names");
constexpr ValueType key_source = one_of("header:NAME query:NAME json:/POINTER form:NAME");
constexpr ValueType key_choice = one_of("header:NAME query:NAME json:/POINTER form:NAME signed_content");
constexpr ValueType credential_list = list(one_of("header:NAME cookie:NAME query:NAME client_cert"), "list");

constexpr Default value(std::string_view yaml) { return {Default::Kind::value, yaml}; }
constexpr Default described(std::string_view behavior) { return {Default::Kind::described, behavior}; }
constexpr Default none = described("none");
constexpr Default required{Default::Kind::required};
constexpr Default inherited{Default::Kind::inherited};

constexpr Definition listener_tls[] = {
    {"certificate", file_path, required, "The PEM certificate chain, leaf first."},
    {"private_key", file_path, required, "The PEM private key of the certificate."},
    {"client_ca", nullable(file_path), none, "The PEM CA certificates used to verify client certificates."},
    {"client_auth", one_of("none optional required"), value("none"), "Whether clients must present a TLS certificate."},
};

constexpr Definition listener[] = {
    {"bind", text("`ADDRESS:PORT` or `unix:/PATH`"), required,
     "The IP address and port, which must not overlap with another listener."},
    {"tls", single_or_list(mapping(listener_tls), "mapping or list of mappings"), none, "Enables TLS 1.2 and 1.3."},
    {"proxy_protocol", boolean, value("false"),
     "Requires a PROXY protocol v1 or v2 header on each connection and uses its source address as the peer address."},
    {"protocols", list(one_of("http1 http2"), "list of {}"), value("[http1, http2]"), "The HTTP versions to accept."},
    {"socket_mode", text("octal file mode"), value("0660"), "The permissions of a Unix socket."},
    {"https_redirect", with_keywords(integer(1, 65'535), "true false", "boolean or port"), value("false"),
     "Responds to cleartext requests with status 308 and the same URL on this HTTPS port; `true` means 443."},
};

constexpr Definition server_limits[] = {
    {"request_head", size(kib, 16 * mib), value("64KiB"), "The maximum combined size of the request line and headers."},
    {"request_body", size(0, tib), value("64MiB"), "The maximum request body size, unless a route overrides it."},
    {"memory_body", size(kib, gib), value("1MiB"),
     "The maximum memory used to buffer the body of one request that has an idempotency key."},
    {"spool", size(0, 1024 * tib, "size ({}, at least `request_body`)"), value("1GiB"),
     "The maximum total size of the temporary files in which one process buffers large request bodies."},
    {"connections", integer(1, 1'000'000), value("10000"), "The maximum number of client connections."},
    {"in_flight", integer(1, 1'000'000), value("10000"), "The maximum number of concurrent requests."},
    {"min_body_rate", size(0, gib, "size per second ({})"), value("256B"), "The minimum rate of a request body."},
};

constexpr Definition server_timeouts[] = {
    {"head", duration(1ms, 24h), value("10s"), "The timeout for receiving the request line and headers."},
    {"body_idle", duration(1ms, 24h), value("30s"),
     "The maximum time between two reads of a request or response body."},
    {"keep_alive", duration(1ms, 24h), value("75s"), "How long an idle client connection stays open."},
    {"write_idle", duration(1ms, 24h), value("30s"),
     "How long Oncegate waits when a client or upstream stops reading the data sent to it."},
    {"drain", duration(0s, 24h), value("30s"),
     "How long active requests and upgraded connections, such as WebSockets, may continue during a graceful shutdown."},
};

constexpr Definition server[] = {
    {"listeners", list(mapping(listener), "list"), required, "The sockets that accept client connections."},
    {"threads", integer(0, 1024), value("0"), "The number of worker threads."},
    {"trusted_proxies", list(with_keywords(text(), "unix"), "list of IP addresses, networks or {}"), value("[]"),
     "The proxies whose forwarding headers determine the client address, scheme and host."},
    {"limits", mapping(server_limits), none, "Limits on the size and number of requests."},
    {"timeouts", mapping(server_timeouts), none, "Timeouts for client connections and for shutdown."},
};

constexpr Definition admin[] = {
    {"bind", text("`ADDRESS:PORT`"), value("127.0.0.1:9901"), "The address of the admin API."},
    {"token_file", nullable(file_path), none, "A file that contains the bearer token for the admin API."},
};

constexpr Definition store_cache[] = {
    {"size", size(0, tib), value("64MiB"), "The size of the in-memory LRU response cache, or `0` to disable it."},
    // The maximum is `max_entry_age` in store/cache/response_cache.hpp.
    {"max_age", duration(100ms, 30s), value("2s"),
     "How long an instance may keep replaying a response from its in-memory cache after another instance deletes the "
     "record or the database becomes unavailable."},
};

constexpr Definition store[] = {
    {"url", store_location(text("URL")), value("sqlite:oncegate.db"),
     "The database in which Oncegate stores idempotency records and responses."},
    {"url_file", store_location(file_path), none, "A file that contains the store URL."},
    {"schema", store_location(text("string (up to 63 lowercase letters, digits and `_`; no leading digit)")),
     value("oncegate"), "The PostgreSQL schema."},
    {"connections", integer(0, 1000), value("0"), "The maximum number of database connections per process."},
    {"timeout", duration(10ms, 1h), value("2s"), "The timeout for one store operation or connection attempt."},
    {"required", boolean, value("false"), "Whether Oncegate exits if its database is unavailable at startup."},
    {"migrate", one_of("auto never"), value("auto"), "Whether to upgrade the database schema at startup."},
    {"cache", mapping(store_cache), none, "The in-memory cache of recorded responses."},
    {"encryption_key_file", nullable(file_path), none,
     "Enables encryption at rest with a file of `KEYID:BASE64` lines."},
    {"abandon_keys", list(text(), "list of `ROUTE@CODE` entries"), value("[]"),
     "Acknowledges route changes after which retries of unexpired keys execute again."},
};

constexpr Definition upstream_timeouts[] = {
    {"connect", duration(1ms, 24h), value("2s"), "The timeout for opening a connection or waiting for a pooled one."},
    {"response", duration(1ms, 24h), value("30s"),
     "The maximum time between sending the complete request and receiving the response headers."},
    {"idle", duration(1ms, 24h), value("60s"),
     "How long an idle upstream connection stays open, whether it is pooled or upgraded (such as a WebSocket)."},
};

constexpr Definition pool[] = {
    {"max_connections", integer(1, 100'000), value("256"),
     "The maximum number of connections from one Oncegate process to this upstream."},
};

constexpr Definition health[] = {
    {"path", text("URL path with optional query"), required,
     "The path to request with `GET`, using the server's own name as `Host`."},
    {"interval", duration(10ms, 24h), value("5s"), "The time between checks, and the timeout for each check."},
    {"unhealthy_after", integer(1, 1000), value("3"),
     "The number of consecutive failed checks that mark a server unhealthy."},
    {"healthy_after", integer(1, 1000), value("2"),
     "The number of consecutive successful checks that mark a server healthy."},
};

constexpr Definition ejection[] = {
    {"failures", integer(0, 1000), value("3"),
     "The number of consecutive connection errors or timeouts after which a server is ejected, that is, temporarily "
     "removed from load balancing."},
    {"time", duration(10ms, 24h), value("10s"),
     "How long a failing server is excluded from load balancing before Oncegate sends it one request to test whether "
     "it has recovered."},
};

constexpr Definition upstream_tls[] = {
    {"ca", nullable(file_path), described("the system trust store"),
     "The PEM CA certificates used to verify `https://` servers."},
    {"certificate", nullable(file_path), none, "The PEM client certificate for mutual TLS."},
    {"private_key", nullable(file_path), none, "The PEM private key of the client certificate."},
    {"server_name", nullable(text()), described("the host in the server URL"),
     "The name to send in SNI and verify in the server's certificate."},
    {"verify", boolean, value("true"), "Whether to verify the server's certificate chain and name."},
};

constexpr Definition upstream[] = {
    {"servers", list(text(), "list of URLs"), required,
     "The servers, each as `http://HOST[:PORT]`, `https://HOST[:PORT]`, `h2c://HOST[:PORT]` or `unix:/PATH`."},
    {"protocol", one_of("http1 http2 auto"), value("http1"),
     "The HTTP version for requests and health checks, whichever version the client uses."},
    // The maximum is `max_client_streams` in codec/http2/client_connection.hpp.
    {"max_keyed_streams", integer(1, 100), value("16"),
     "The maximum number of concurrent keyed requests on one HTTP/2 connection."},
    {"balance", one_of("round_robin least_requests"), value("round_robin"), "The load balancing algorithm."},
    {"handoff", one_of("auto confirm fresh reuse"), value("auto"),
     "How Oncegate sends a keyed request, so that a restart of the upstream does not leave its outcome unknown."},
    {"timeouts", mapping(upstream_timeouts), none, "Timeouts for connections to this upstream."},
    {"pool", mapping(pool), none, "The pool of connections to this upstream."},
    {"health", nullable(mapping(health)), none, "Enables active health checks."},
    {"ejection", mapping(ejection), none, "Temporarily removes failing servers from load balancing."},
    {"tls", nullable(mapping(upstream_tls)), none, "The TLS settings for `https://` servers."},
};

constexpr Definition match[] = {
    {"host", text(), described("any host"), "The host name, without a port."},
    {"methods", list(text(), "list of uppercase methods"), described("any method"), "The methods to match."},
    {"path", text("path pattern"), described("any path"),
     "An exact path, a prefix such as `/orders/**`, or a pattern such as `/orders/{id}`, where `{id}` matches one "
     "segment."},
    {"headers", by_name(text(), "mapping of header names to values"), none,
     "Headers that the request must contain exactly once, with exactly these values."},
    {"exact", one_of("false host path true"), value("false"),
     "Whether the route matches only the exact host, the exact path or both, and ignores their variants."},
};

constexpr Definition authorize[] = {
    {"url", text("HTTP or HTTPS URL"), required,
     "The URL of the authorization service, which Oncegate requests with `GET`."},
    {"headers", header_names, described("all eligible headers"), "The request headers to send to the service."},
    {"forward", header_names, value("[]"),
     "The headers to copy from the authorization service's response to the upstream request."},
    {"timeout", duration(1ms, 1h), value("5s"),
     "The timeout for the complete authorization response, after which the client receives 504."},
};

constexpr Definition jwt[] = {
    {"keys", single_or_list(text(), "file path, URL or list of them"), described("discovered from `jwt.issuer`"),
     "The keys for verifying token signatures."},
    {"issuer", single_or_list(text(), "string or list"), described("any issuer"), "The accepted values of `iss`."},
    {"audience", single_or_list(text(), "string or list"), described("any audience"), "The accepted values of `aud`."},
    {"algorithms",
     single_or_list(one_of("HS256 HS384 HS512 RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA"),
                    "{}, or a list of them"),
     described("all algorithms that match the keys"),
     "The accepted signature algorithms, where `EdDSA` means Ed25519."},
    {"header", text("header name"), value("Authorization"), "The header that carries the token."},
    {"ca", nullable(file_path), described("the system trust store"),
     "A PEM file of the CAs that are trusted when keys are fetched."},
    {"refresh", duration(1s, 24h), value("5m"),
     "The interval at which Oncegate fetches keys again and drops those that the provider has withdrawn."},
};

constexpr Definition key_alternative[] = {
    {"all", list(key_source, "list of sources"), required,
     "An entry in the `key.from.any` list that combines the values of several sources into one compound key."},
};

constexpr Definition key_from[] = {
    {"any", list(or_mapping(key_choice, key_alternative), "list of sources"), none, "Alternative sources for the key."},
    {"all", list(key_source, "list of sources"), none, "The sources whose values form one compound key."},
};

constexpr Definition key[] = {
    {"from", or_mapping(key_choice, key_from, "source or mapping"), value("header:Idempotency-Key"),
     "The part of the request that contains the idempotency key."},
    {"required", boolean, value("true"), "Whether to reject requests that have no idempotency key."},
    {"syntax", one_of("string bare any"), value("string"),
     "Whether clients must enclose the idempotency key in double quotes."},
    {"min_length", integer(1, 4096), value("1"),
     "The minimum key length in Unicode code points, excluding the enclosing quotes."},
    {"max_length", integer(1, 4096), value("255"), "The maximum key length in code points, excluding quotes."},
    {"pattern", nullable(text("RE2 expression")), none, "A pattern that the entire key must match."},
    {"reject_personal_data", boolean, value("false"),
     "Rejects idempotency keys that contain an email address, payment card number, US Social Security number or Korean "
     "resident registration number."},
    {"ignore_uuid_case", boolean, value("false"), "Compares UUID keys case-insensitively."},
};

constexpr Definition credentials[] = {
    {"include", credential_list, value("[]"),
     "Additional credentials, each written as `header:NAME`, `cookie:NAME`, `query:NAME` or `client_cert`."},
    {"ignore", credential_list, value("[]"),
     "Values that may change between retries, in the format of `credentials.include`."},
};

constexpr Definition fingerprint[] = {
    {"include", list(one_of("method path query header:NAME body json:/POINTER host operation"), "list"),
     value(R"([method, host, path, query, "header:Content-Type?", operation, body])"),
     "The request parts that must be equal in a retry."},
    {"body", one_of("auto bytes json"), value("auto"), "How to compare request bodies."},
    {"ignore", list(text(), "list of JSON Pointers"), value("[]"),
     "The values in a JSON request body to ignore when a retry is compared with the original request."},
    {"mismatch_status", one_of("422 400 409"), value("422"),
     "The HTTP status of the `key-reused` error, which a client receives when it reuses an idempotency key for a "
     "different request."},
};

constexpr Definition in_flight[] = {
    {"action", one_of("reject wait"), value("reject"),
     "How to handle a duplicate that arrives while the original request is still running."},
    {"wait", duration(1ms, 1h), none,
     "How long a duplicate request waits for the original to finish before it is rejected with status 409."},
    {"retry_after", duration(0s, 24h), value("1s"),
     "The `Retry-After` delay in the 409 response that a duplicate receives while the original request is running or "
     "its outcome is unknown."},
};

constexpr Definition ask[] = {
    {"get", text("URL path with optional query"), required,
     "The upstream URL that Oncegate requests with `GET` to find out whether an earlier request executed."},
    {"done", single_or_list(status, "status or status list"), value("200"),
     "The statuses from the `ask.get` URL that mean the original request was executed."},
    {"not_done", single_or_list(status, "status or status list"), value("404"),
     "The statuses from the `ask.get` URL that mean the original request was not executed."},
    {"not_done_after", duration(0s, 24h), value("60s"),
     "How long after an attempt has ended Oncegate starts to accept an `ask.not_done` status as proof that the request "
     "did not execute."},
};

constexpr Definition record[] = {
    {"free_statuses", list(free_status, "status list"),
     value(R"([307, 308, 401, 403, 407, 409, 421, 423, 425, 429, "408?", "503?"])"),
     "The upstream response statuses that mean the request had no effect."},
    {"unknown_statuses", list(status, "status list"), value("[502, 504]"),
     "The upstream response statuses that leave it uncertain whether the request executed."},
    {"upstream_decides", boolean, value("false"),
     "Lets the upstream classify each response with an `Idempotency-Outcome` header, which overrides "
     "`record.free_statuses` and `record.unknown_statuses`."},
    {"body_limit", size(0, 16 * gib), value("64MiB"), "The largest response body that Oncegate stores for replay."},
    {"exclude_headers", header_names, value("[]"),
     "The response headers and trailers that Oncegate does not store, and therefore does not replay to retries."},
    {"respect_no_store", boolean, value("false"),
     "Prevents Oncegate from storing responses that have `Cache-Control: no-store`."},
    {"accept_encoding", one_of("as-is identity"), value("as-is"),
     "The `Accept-Encoding` header to send to the upstream."},
    {"labels",
     by_name(one_of("header:NAME query:NAME json:/POINTER form:NAME jwt:CLAIM key"),
             "mapping of label names to sources"),
     none, "Values from the request that are stored with its record, so that an operator can identify the request."},
};

constexpr Definition replay[] = {
    {"mode", one_of("stored refresh"), value("stored"),
     "Whether a retry receives the recorded response (`stored`) or the current state of the resource that the original "
     "request created (`refresh`)."},
    {"marker", blank_is_empty(text("header name")), value("Idempotent-Replayed"),
     "The name of the response header that Oncegate sets to `true` to tell the client that a response is a replay."},
    {"date", one_of("original now"), value("original"),
     "Whether the `Date` header of a replayed response contains the recorded date (`original`) or the current time "
     "(`now`)."},
    {"exclude_headers", header_names, value("[]"),
     "The recorded headers to omit from replays, such as `[Set-Cookie]`."},
};

constexpr Definition completer[] = {
    {"after", duration(1ms, 24h, "duration ({}, below `ttl`)"), value("60s"),
     "The delay between the first use of a key and the first background retry."},
    {"attempts", integer(1, 1000), value("5"), "How many times Oncegate tries to send a request in the background."},
    {"backoff", duration_range(1ms, 24h, "duration range ({}, below `ttl`)"), value("5s..5m"),
     "The initial and maximum delay between background attempts, written as `MIN..MAX`."},
};

constexpr Definition accepted[] = {
    {"status", integer(200, 299), value("202"),
     "The HTTP status that the client receives once its request is queued on a route with `delivery: async`."},
    {"content_type", text("media type"), value("application/json"), "The content type of `accepted.body`."},
    {"body", text(), none,
     "The response body that the client receives once its request is queued on a route with `delivery: async`."},
};

constexpr Definition order[] = {
    {"entity", one_of("json:/POINTER"), required,
     "The field in the JSON request body that identifies the object that an event describes, such as an invoice ID."},
    {"sequence", one_of("json:/POINTER"), required,
     "The field in the JSON request body that determines which of two events about the same object is newer."},
};

constexpr Definition error_template[] = {
    {"content_type", text("media type"), value("application/json"), "The content type of the error body."},
    {"body", text(), required,
     "The error body, which can contain the placeholders `{code}`, `{detail}` and `{status}`."},
};

constexpr Definition policy[] = {
    {"preset", one_of("ietf stripe-v1 stripe-v2 brandur toss aws-client-token webhook cloudevents grpc"), value("ietf"),
     "The built-in group of settings, or preset, to start from."},
    {"policy", text(), none, "The name of an entry in the top-level `policies` mapping whose settings are inherited."},
    {"mode", one_of("enforce shadow off"), value("enforce"), "Whether Oncegate deduplicates requests on the route."},
    {"scope",
     list(one_of("route method host host? path header:NAME jwt:CLAIM client_cert client_cert? client_ip auth:NAME "
                 "cookie:NAME caller caller?"),
          "list"),
     inherited,
     "The request attributes, such as the route and the caller's identity, that form the namespace of an idempotency "
     "key."},
    {"key", mapping(key), none, "The source and format of the idempotency key."},
    {"credentials", mapping(credentials), none,
     "Adjusts the credentials that a retry must share with the original request."},
    {"fingerprint", with_keywords(mapping(fingerprint), "off", "mapping or {}"), described("enabled"),
     "Detects the reuse of a key for a different request."},
    {"suspect_window", duration(0s, 24h), value("0s"),
     "Detects clients that mistakenly generate a new idempotency key for each retry."},
    {"in_flight", mapping(in_flight), none, "How to handle duplicates while the original request is running."},
    {"max_in_flight_per_scope", with_keywords(integer(0, 1'000'000), "auto off", "`auto`, `off` or integer ({})"),
     value("auto"),
     "The maximum number of keyed requests of one scope that an Oncegate process executes at the same time."},
    {"lease", duration(1s, 24h), value("60s"),
     "How long an Oncegate instance's lock on a key, called a *claim*, remains valid without renewal."},
    {"unknown_outcome", one_of("hold ask retry fail"), value("hold"),
     "How to handle a retry when the upstream may have executed the request but no complete response was recorded."},
    {"ask", mapping(ask), none, "Configures the *outcome probe* for `unknown_outcome: ask`."},
    {"expose_token", boolean, value("false"), "Adds an `Idempotency-Token` header to forwarded requests."},
    {"store_down", one_of("reject pass"), value("reject"),
     "How to handle requests with an idempotency key while Oncegate's database (the store) is unavailable."},
    {"record", mapping(record), none, "What Oncegate stores for each request."},
    {"replay", mapping(replay), none, "How Oncegate replays a recorded response."},
    {"ttl", duration(1s, 3650 * day, "duration ({}, at least `lease`)"), value("24h"),
     "How long Oncegate deduplicates requests with an idempotency key, measured from the key's first use."},
    {"tombstone", duration(0s, 3650 * day), value("0s"),
     "How long Oncegate remembers a key after its `ttl` has elapsed."},
    {"after_ttl", one_of("execute reject"), value("execute"),
     "Whether a request with an expired key is forwarded as a new request (`execute`) or rejected with status 412 "
     "(`reject`)."},
    {"completer", mapping(completer), none,
     "Enables background retries: if a request's outcome is unknown, Oncegate resends it to the upstream without "
     "waiting for the client to retry."},
    {"delivery", one_of("sync async"), value("sync"), "Whether the client waits for the upstream's response."},
    {"accepted", mapping(accepted), none,
     "The acknowledgment that the client receives on a route with `delivery: async`."},
    {"order", mapping(order), none, "Prevents an older webhook event from overwriting a newer one."},
    {"errors", by_problem_type(with_keywords(mapping(error_template), "problem"), "{} or mapping"), value("problem"),
     "The body format of the errors that Oncegate generates."},
    {"documentation", nullable(text("URL")), described("the built-in policy page"),
     "The documentation page that Oncegate's error responses link to."},
    {"status_endpoint", boolean, value("false"),
     "Lets a client check the progress of an earlier request without repeating it."},
};

constexpr Definition signature[] = {
    {"scheme", one_of("standard-webhooks svix stripe paddle slack github shopify hmac"), required,
     "The sender's signature format."},
    {"secret_file", file_path, required,
     "A file with up to 16 secrets, one per line, in the form that the sender displays, including any `whsec_` "
     "prefix."},
    {"tolerance", duration(1s, 30 * day), value("5m"),
     "The maximum difference between the signed timestamp and the current time, in either direction."},
    {"header", text("header name"), value("X-Signature"), "The header that contains the signature."},
    {"separator", text("character"), none,
     "The character between the fields of a header that contains a timestamp or several signatures."},
    {"prefix", text(), value(R"("")"), "The text that precedes the signature in the header, such as `sha256=`."},
    {"algorithm", one_of("sha256 sha512 sha1"), value("sha256"), "The hash function of the HMAC."},
    {"encoding", one_of("hex base64"), value("hex"), "The encoding of the signature."},
    {"secret_encoding", one_of("text base64 hex"), value("text"), "The encoding of the secrets in the secret file."},
    {"timestamp_header", text("header name"), none,
     "The header that contains the signed timestamp, as a Unix time in seconds."},
    {"timestamp_prefix", text(), none,
     "The text that precedes the timestamp if it is a field of the signature header, such as `t=`."},
    {"payload", text("template"), described("the body, or `{timestamp}.{body}` if there is a timestamp"),
     "The content that the sender signs."},
};

constexpr Definition request_headers[] = {
    {"set", by_name(text(), "mapping of header names to literal values"), none,
     "The headers to add or replace in requests to the upstream."},
    {"remove", header_names, none, "The request headers to remove."},
};

constexpr Definition response_headers[] = {
    {"set", by_name(text(), "mapping of header names to literal values"), none,
     "The headers to add or replace in upstream responses, including replayed ones."},
    {"remove", header_names, none, "The response headers to remove."},
};

constexpr Definition headers[] = {
    {"request", mapping(request_headers), none, "Changes to the headers of requests to the upstream."},
    {"response", mapping(response_headers), none, "Changes to the headers of upstream responses."},
};

constexpr Definition rewrite[] = {
    {"prefix", text("path"), value("/"), "The leading segments of `match.path` to replace with `rewrite.to`."},
    {"to", text("path"), value("/"), "The replacement for `rewrite.prefix`."},
};

constexpr Definition route_timeouts[] = {
    {"response", duration(1ms, 24h), described("the upstream's value"),
     "Overrides the upstream's `timeouts.response`."},
    {"body_idle", duration(1ms, 24h), described("the server's value"),
     "Overrides `server.timeouts.body_idle` in both directions."},
};

constexpr Definition route_limits[] = {
    {"request_body", size(0, tib), described("the server's value"),
     "Overrides `server.limits.request_body` with a lower or higher limit."},
};

constexpr Definition cors[] = {
    {"allow_origins", list(text(), "list of origins"), required,
     "The origins whose pages may read the route's responses, or `[\"*\"]` for all origins."},
    {"allow_headers", header_names, value("[]"), "Additional headers that browsers may send in cross-origin requests."},
    {"expose_headers", header_names, value("[]"),
     "The response headers to expose in addition to `Retry-After`, `Link`, `Location`, `WWW-Authenticate` and "
     "Oncegate's idempotency headers."},
    {"allow_credentials", boolean, value("false"),
     "Allows browsers to send cookies and client certificates in cross-origin requests."},
    {"max_age", duration(0s, 365 * day), value("10m"),
     "How long browsers may cache a preflight response, in whole seconds."},
};

constexpr Definition route[] = {
    {"name", text(), required, "A unique name that identifies the route in logs and metrics."},
    {"match", mapping(match), required, "The requests that this route handles."},
    {"upstream", text(), required, "The name of an entry in `upstreams`."},
    {"authorize", mapping(authorize), none, "Checks every request with an external authorization service."},
    {"jwt", mapping(jwt), none,
     "Verifies the caller's JSON Web Token so that a claim, such as `sub`, can separate the idempotency keys of "
     "different callers."},
    {"idempotency", mapping(policy), none, "The policy that controls how the route deduplicates requests."},
    {"signature", mapping(signature), none,
     "Requires a valid HMAC signature on every request that matches the route, regardless of its method and of the "
     "policy's `mode`."},
    {"host", with_keywords(text(), "preserve upstream", "`preserve`, `upstream` or `HOST[:PORT]`"), value("preserve"),
     "The `Host` header to send to the upstream."},
    {"forwarding_headers", boolean, value("true"),
     "Whether Oncegate sets `Via`, `Forwarded`, `traceparent` and the `X-Forwarded-*` headers."},
    {"headers", mapping(headers), none, "Changes to request and response headers."},
    {"rewrite", mapping(rewrite), none, "Replaces the leading segments of the path that is sent to the upstream."},
    {"timeouts", mapping(route_timeouts), none, "Overrides timeouts for this route."},
    {"limits", mapping(route_limits), none, "Overrides limits for this route."},
    {"upgrade", boolean, value("false"),
     "Allows WebSocket and other protocol upgrades, which Oncegate tunnels to the upstream."},
    {"retries", integer(0, 10), value("0"),
     "How many times Oncegate resends a request if the upstream connection breaks or times out before the response "
     "headers arrive."},
    {"cors", mapping(cors), none,
     "Adds `Access-Control-*` headers and `Vary: Origin` to the route's responses, including replays and errors, and "
     "overrides the upstream's CORS headers."},
    {"id", text(), described("the route's name"),
     "Identifies the route in records, in queued deliveries and in the `scope` component `route`."},
};

constexpr Definition log[] = {
    {"level", one_of("debug info warning error"), value("info"), "The minimum severity of messages in the error log."},
    {"format", one_of("json text"), value("json"), "The format of the access log and the error log."},
    {"keys", one_of("hash plain"), value("hash"),
     "Whether the access log contains only a hash of each idempotency key or also the key itself."},
    {"hash_key_file", nullable(file_path), described("a secret saved in the store"),
     "A file that contains the secret used to hash idempotency keys and request fingerprints in logs."},
    {"file", nullable(file_path), described("standard output"), "The destination of the access log."},
    {"slow", nullable(duration(1ms, 24h)), none,
     "Writes a message to the error log when a request takes at least this long."},
    {"access", boolean, value("true"), "Whether to write the access log."},
};

constexpr Definition tracing[] = {
    {"otlp", text("HTTP or HTTPS URL"), required,
     "The collector's OTLP/HTTP endpoint; the path defaults to `/v1/traces`."},
    {"sample", fraction, value("1.0"),
     "The fraction of requests to trace when the client sends no `traceparent` header."},
};

constexpr Definition sections[] = {
    {"server", mapping(server), required, "The listeners, limits and timeouts for client connections."},
    {"admin", mapping(admin), none, "The listener for the admin API, the console and metrics."},
    {"store", mapping(store), none, "The database that holds idempotency records."},
    {"upstreams", by_name(mapping(upstream)), required, "Named groups of servers to which routes forward requests."},
    {"policies", by_name(mapping(policy)), none,
     "Named idempotency policies, which routes and other policies can inherit."},
    {"routes", list(mapping(route), "list"), required,
     "The routes, of which the first that matches a request handles it."},
    {"log", mapping(log), none, "The access log and the error log."},
    {"tracing", nullable(mapping(tracing)), none, "Enables OpenTelemetry span export."},
};

constexpr ValueType configuration = mapping(sections);

}  // namespace
}  // namespace settings_table

const ValueType& configuration_type() { return settings_table::configuration; }

}  // namespace oncegate::config
