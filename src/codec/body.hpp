#pragma once
// The values that streams exchange: parts of a body, and errors.

#include <cstdint>
#include <optional>
#include <string_view>

#include "base/result.hpp"
#include "http/message.hpp"

namespace oncegate::codec {

/// The size of a body in bytes, or nullopt if it is not known in advance.
using BodyLength = std::optional<std::uint64_t>;

struct BodyPart {
    std::string_view data;
    bool last = false;
};

struct StreamError {
    enum class Kind : std::uint8_t {
        closed,     ///< The peer closed the connection before the first byte of the message.
        truncated,  ///< The peer closed the connection before the end of the message.
        timeout,
        malformed,
    };
    Kind kind = Kind::closed;
    std::string_view detail = {};  ///< A constant error message. It never contains received data.
    int status = 400;              ///< The status to respond with if the error occurred in a request.
};

inline StreamError malformed(std::string_view detail, int status = 400) {
    return {StreamError::Kind::malformed, detail, status};
}

using ReadResult = Result<BodyPart, StreamError>;

}  // namespace oncegate::codec
