#include "server/version.hpp"

namespace oncegate::server {

const char* version() { return ONCEGATE_VERSION; }

}  // namespace oncegate::server
