#pragma once
// A stream with nobody at its other end, for what is written as if for a peer that has gone: it reads as ended, and
// whatever is written to it fails.

#include <memory>

#include "async/task.hpp"
#include "net/stream.hpp"

namespace oncegate::net {

std::unique_ptr<Stream> make_absent_stream(Executor executor);

}  // namespace oncegate::net
