#pragma once
// The description of a request that is stored with its claim, so that an operator can tell which request a record
// belongs to. The outcome probe also reads it.

#include <boost/json/fwd.hpp>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/key/spelling.hpp"
#include "core/policy/policy.hpp"
#include "core/record/record.hpp"
#include "http/message.hpp"

namespace oncegate::core {

inline constexpr std::size_t max_labels = 8;
inline constexpr std::size_t max_label_name_bytes = 32;
/// Longer values are truncated. The first limit applies to every value except the path.
inline constexpr std::size_t max_summary_value_bytes = 128;
inline constexpr std::size_t max_summary_path_bytes = 256;
/// Labels are not read from a larger body, because parsing it would delay other requests.
inline constexpr std::size_t max_label_body_bytes = 1U << 20;

struct Label {
    std::string name;
    std::string value;

    friend bool operator==(const Label&, const Label&) = default;
};

/// After decoding, every value is valid UTF-8 without ASCII control characters. Clients choose most of the values.
struct RequestSummary {
    std::string method;
    std::string host;
    std::string path;  ///< As the client sent it, without the query.
    std::string upstream;
    std::string request_id;  ///< The X-Request-Id header, or else the trace ID.
    std::vector<Label> labels;
    KeySpelling key_spelling = KeySpelling::unknown;
    std::vector<std::string> key_digests = {};    ///< See has_key(). A record of version 1.4.0 or earlier has none.
    std::optional<RecordId> first_redirect = {};  ///< See append_first_redirect().
};

/// The request data from which a summary is read. The referenced data must outlive this object.
struct SummarySource {
    const http::RequestHead& head;
    std::string_view upstream = {};
    std::string_view trace_id = {};
    std::string_view key = {};
    std::string_view body = {};                   ///< The whole body as sent; needed only if reads_body() is true.
    const boost::json::object* claims = nullptr;  ///< Verified JWT claims; null without a token.
    KeySpelling key_spelling = KeySpelling::unknown;
    const http::RequestHead* authorized_head = nullptr;  ///< If set, labels are read from it instead of `head`.
    const http::Fields* authorization = nullptr;         ///< Response headers of the authorization service, or null.
};

/// Returns true if a label has its source in the request body.
bool reads_body(const std::vector<LabelRule>& labels);

/// Returns the stored form of a request's summary. A label whose source is missing, repeated or not a string or number
/// is omitted. Control characters and invalid UTF-8 are percent-encoded.
std::string encode_summary(const SummarySource& source, const std::vector<LabelRule>& labels);

/// Adds a digest of `key` to `summary`, the result of encode_summary() for the record `id`. A compound key gets one for
/// each part, because an operator searches for a single value.
void append_key_digest(std::string& summary, const RecordId& id, std::string_view key);

/// Adds the ID of the first redirect that has led to the record of `summary`. A retry that finds that record through
/// its guard cannot derive the ID, but must extend the redirect too (core/record/block).
void append_first_redirect(std::string& summary, const RecordId& id);

/// Returns true if `summary`, which belongs to the record `id`, has `key` as its key or as a part of it.
bool has_key(const RequestSummary& summary, const RecordId& id, std::string_view key);

/// Returns nullopt if `bytes` is empty, corrupt or of an unknown version.
std::optional<RequestSummary> decode_summary(std::string_view bytes);

/// Returns true if a stored value is so long that a character of four bytes may have exceeded `limit`.
constexpr bool may_be_truncated(std::string_view value, std::size_t limit) { return value.size() + 4 > limit; }

/// Returns a view of the label's value. It is empty if the label is missing, if encode_summary() may have changed it,
/// or if the application may have: it starts or ends with a space, or is a number with a plainer spelling.
std::string_view exact_label(const RequestSummary& summary, std::string_view name);

}  // namespace oncegate::core
