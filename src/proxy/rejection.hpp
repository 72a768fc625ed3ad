#pragma once
// Why a request gets no further, as a value: whoever holds the request says it to the client, or, in shadow mode, only
// counts it.

#include "core/policy/problem.hpp"
#include "telemetry/request_info.hpp"

namespace oncegate::proxy {

struct Rejection {
    core::Problem problem;
    telemetry::Outcome outcome = telemetry::Outcome::rejected;
};

}  // namespace oncegate::proxy
