#pragma once
// Splits a gather write into TLS records. Small buffers are combined so that a head and its body fit in one packet.
// Large buffers are encrypted without an extra copy.

#include <algorithm>
#include <array>
#include <boost/asio/buffer.hpp>
#include <cstddef>
#include <cstring>
#include <span>

namespace oncegate::net {

constexpr std::size_t tls_record_bytes = 16U << 10;  ///< The maximum plaintext size (RFC 8446, section 5.1).

class TlsRecordPacker {
 public:
    explicit TlsRecordPacker(std::span<const boost::asio::const_buffer> buffers) : buffers_(buffers) {
        skip_finished();
    }

    bool empty() const { return index_ == buffers_.size(); }

    /// Returns the plaintext of the next record without consuming it. Multiple buffers are combined in `scratch`.
    boost::asio::const_buffer next(std::array<char, tls_record_bytes>& scratch) const {
        const auto first = buffers_[index_] + offset_;
        if (first.size() >= scratch.size() || index_ + 1 == buffers_.size())
            return boost::asio::buffer(first, scratch.size());
        std::size_t used = 0;
        std::size_t skip = offset_;
        for (std::size_t i = index_; i < buffers_.size() && used < scratch.size(); ++i) {
            const auto rest = buffers_[i] + skip;
            skip = 0;
            const std::size_t size = std::min(rest.size(), scratch.size() - used);
            if (size != 0) std::memcpy(scratch.data() + used, rest.data(), size);
            used += size;
        }
        return {scratch.data(), used};
    }

    void advance(std::size_t bytes) {
        offset_ += bytes;
        skip_finished();
    }

 private:
    void skip_finished() {
        while (index_ < buffers_.size() && offset_ >= buffers_[index_].size()) offset_ -= buffers_[index_++].size();
    }

    std::span<const boost::asio::const_buffer> buffers_;
    std::size_t index_ = 0;
    std::size_t offset_ = 0;
};

}  // namespace oncegate::net
