#pragma once
// Asks the admin listener of a running program. One request a connection; blocks until the answer is there.

#include <boost/json/object.hpp>
#include <stdexcept>
#include <string>

#include "config/config.hpp"

namespace oncegate::cli {

/// Nobody answers, or what answers is no admin listener.
class AdminUnreachable : public std::runtime_error {
 public:
    using std::runtime_error::runtime_error;
};

struct AdminReply {
    int status = 0;
    std::string body;
};

class AdminClient {
 public:
    AdminClient(base::Endpoint server, std::string token) : server_(std::move(server)), token_(std::move(token)) {}

    /// Throws AdminUnreachable.
    AdminReply get(const std::string& target) const;
    AdminReply post(const std::string& target, const boost::json::object& body) const;

 private:
    AdminReply ask(const std::string& method, const std::string& target, const std::string& body) const;

    base::Endpoint server_;
    std::string token_;  ///< empty: none is sent
};

/// Where the listener of this configuration is reached from the same machine.
base::Endpoint admin_address_of(const config::Admin& admin);

}  // namespace oncegate::cli
