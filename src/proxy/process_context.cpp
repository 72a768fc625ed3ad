#include "proxy/process_context.hpp"

#include <fmt/format.h>

#include "base/cidr.hpp"

namespace oncegate::proxy {

async::ClientId ProcessContext::client_at(std::string_view address) const {
    const auto parsed = !address.contains(':') ? std::nullopt : base::Cidr::parse(address);
    return parsed ? budget.client(base::Cidr{parsed->address, 64}.masked().text()) : budget.client(address);
}

void ProcessContext::count_refusal(async::Resource resource, std::string_view address) {
    ++budget.counts(resource).refused;
    log.warn_throttled(
        fmt::format("{} limit", base::name_of(resource)),
        fmt::format("refusing the clients with the largest share, such as {}", address.empty() ? "unix" : address));
}

}  // namespace oncegate::proxy
