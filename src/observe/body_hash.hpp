#pragma once
// Hashes a request body while it is forwarded.

#include <cstring>

#include "base/crypto/hash.hpp"

namespace oncegate::observe {

/// The digest depends neither on how the body is divided into parts nor on the multipart boundary, which a browser
/// generates anew for each submission.
class BodyHash {
 public:
    /// `boundary` is empty unless the body is multipart. It is ignored if it is longer than RFC 2046 allows.
    explicit BodyHash(std::string_view boundary) {
        if (!boundary.empty() && boundary.size() <= 70) delimiter_.append("--").append(boundary);
    }

    void update(std::string_view data) {
        if (delimiter_.empty()) return hash_.update(data);
        const auto joined = std::string(tail_).append(data);
        std::string_view rest = joined;
        while (const void* found = ::memmem(rest.data(), rest.size(), delimiter_.data(), delimiter_.size())) {
            const auto offset = static_cast<std::size_t>(static_cast<const char*>(found) - rest.data());
            hash_.update(rest.substr(0, offset + 2));
            rest.remove_prefix(offset + delimiter_.size());
        }
        const auto checked = rest.size() - std::min(rest.size(), delimiter_.size() - 1);
        hash_.update(rest.substr(0, checked));
        tail_ = rest.substr(checked);
    }

    /// Returns the digest. Call it once, after the last part.
    base::Digest finish() {
        hash_.update(tail_);
        return hash_.finish();
    }

 private:
    base::Sha256 hash_;
    std::string delimiter_;
    std::string tail_;  ///< The bytes that may start a delimiter.
};

}  // namespace oncegate::observe
