#pragma once
// A strict, single-pass parser for multipart/form-data (RFC 7578; RFC 2046, section 5.1.1). It rejects oversized part
// headers and any body that two servers could split differently. Part bodies are not copied.
// Other multipart bodies are only split at their delimiters and hashed.

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/crypto/hash.hpp"
#include "http/field_values.hpp"

namespace oncegate::http {

struct MultipartPart {
    /// The Content-Disposition parameters in order; `name` is always present. The escape sequences that browsers use
    /// (%22, %0D and %0A) are decoded in `name` and `filename`.
    std::vector<FieldParameter> disposition;
    /// The part's headers other than Content-Disposition, in order and with lower-case names.
    std::vector<std::pair<std::string, std::string_view>> headers;
    std::string_view content;

    std::string_view name() const;
};

/// Iterates over the parts of a body. The body must outlive the reader and the parts.
class MultipartReader {
 public:
    /// `boundary` is the unquoted boundary parameter of the Content-Type header.
    MultipartReader(std::string_view boundary, std::string_view body);

    enum class PartStatus : std::uint8_t { part, end, malformed };

    /// Reads the next part into `part`. The caller must stop after PartStatus::end or PartStatus::malformed.
    PartStatus next(MultipartPart& part);

 private:
    PartStatus take_delimiter_rest();
    bool take_headers(MultipartPart& part);
    bool take_header(std::string_view line, MultipartPart& part) const;

    std::string delimiter_;  ///< The separator between parts: CRLF, then "--", then the boundary.
    std::string_view rest_;  ///< Unread input after the most recent delimiter.
    bool valid_ = false;
    std::size_t parts_ = 0;
};

/// Returns the unquoted boundary of any multipart media type, or an empty string if `content_type` has none.
std::string multipart_boundary(std::string_view content_type);

/// Hashes any multipart body without its boundary and the boundaries of nested multipart bodies (RFC 2046, section
/// 5.1.1). The headers and content of the parts are hashed as bytes; the preamble and epilogue are ignored. Returns
/// nullopt if the boundary is empty or the closing delimiter is missing. Runs in linear time.
std::optional<base::Digest> mime_digest(std::string_view boundary, std::string_view body);

}  // namespace oncegate::http
