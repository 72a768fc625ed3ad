#pragma once
// The body of a request to the admin listener: whole, in memory, and bounded, alone and together with all others that
// are being answered.

#include <cstddef>
#include <string>

#include "admin/api/response.hpp"
#include "async/task.hpp"
#include "base/result.hpp"
#include "http/framing.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::admin {

/// What one request's body takes of the memory that there is for all of them, for as long as it lives.
class MemoryReservation {
 public:
    /// `taken`: by all together.
    explicit MemoryReservation(std::size_t& taken) : taken_(taken) {}
    ~MemoryReservation() { taken_ -= mine_; }
    MemoryReservation(const MemoryReservation&) = delete;
    MemoryReservation& operator=(const MemoryReservation&) = delete;

    /// False when there is no room for so many more.
    bool take(std::size_t bytes);

 private:
    std::size_t& taken_;
    std::size_t mine_ = 0;
};

/// The body, or why there is none; the rest of it is then still to come. Meets `Expect: 100-continue`.
Task<Result<std::string, Response>> read_content(net::BufferedStream& connection, const http::RequestHead& head,
                                                 http::Framing framing, MemoryReservation& share);

}  // namespace oncegate::admin
