#pragma once
// The version of this build, taken from the CMake project.

namespace oncegate::server {

const char* version();

}  // namespace oncegate::server
