#pragma once
// The version of this build, as CMake knows it.

namespace oncegate::server {

const char* version();

}  // namespace oncegate::server
