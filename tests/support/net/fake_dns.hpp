#pragma once
// A fake DNS lookup function that returns configured addresses on the test's event loop.

#include <boost/asio/error.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <string>
#include <utility>
#include <vector>

#include "net/resolver.hpp"

namespace oncegate::test {

class FakeDns {
 public:
    explicit FakeDns(boost::asio::io_context& io, const std::vector<std::string>& addresses = {}) : io_(io) {
        set_addresses(addresses);
    }
    FakeDns(const FakeDns&) = delete;
    FakeDns& operator=(const FakeDns&) = delete;

    /// Sets the result of all later lookups. An empty list makes them fail with host_not_found.
    void set_addresses(const std::vector<std::string>& addresses) {
        error_ = {};
        addresses_.clear();
        for (const auto& address : addresses) addresses_.push_back(boost::asio::ip::make_address(address));
        if (addresses_.empty()) error_ = boost::asio::error::host_not_found;
    }

    /// Delays all later lookups until resume() is called.
    void pause() { paused_ = true; }
    void resume() {
        paused_ = false;
        for (auto& callback : std::exchange(pending_, {})) reply(std::move(callback));
    }

    int lookup_count() const { return lookup_count_; }

    net::Resolver::Lookup lookup() {
        return [this](const std::string&, net::Resolver::Callback callback) {
            ++lookup_count_;
            if (paused_) {
                pending_.push_back(std::move(callback));
            } else {
                reply(std::move(callback));
            }
        };
    }

 private:
    void reply(net::Resolver::Callback callback) {
        boost::asio::post(io_, [this, callback = std::move(callback)] { callback(error_, addresses_); });
    }

    boost::asio::io_context& io_;
    boost::system::error_code error_;
    net::Resolver::Addresses addresses_;
    bool paused_ = false;
    std::vector<net::Resolver::Callback> pending_;
    int lookup_count_ = 0;
};

}  // namespace oncegate::test
