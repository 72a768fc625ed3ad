#pragma once
// Recognizes gRPC messages. See "gRPC over HTTP2" (doc/PROTOCOL-HTTP2.md) in the gRPC repository.

#include "base/text/ascii.hpp"
#include "http/message.hpp"

namespace oncegate::http {

/// Returns true if Content-Type is `application/grpc`, with or without a suffix such as `+proto`. Returns false for
/// gRPC-Web, which does not use trailers.
inline bool is_grpc(const Fields& fields) {
    constexpr std::string_view grpc = "application/grpc";
    const auto type = fields.find("Content-Type").value_or("");
    if (!base::iequals(type.substr(0, grpc.size()), grpc)) return false;
    return type.size() == grpc.size() || std::string_view("+; \t").find(type[grpc.size()]) != std::string_view::npos;
}

}  // namespace oncegate::http
