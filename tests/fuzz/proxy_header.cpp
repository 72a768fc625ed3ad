// The PROXY header of a balancer, read as from a socket: never a byte more than the header asks for.

#include "base/cidr.hpp"
#include "fuzz.hpp"
#include "net/proxy_protocol.hpp"

void fuzz::run(std::string_view input) {
    using oncegate::net::ProxyHeader;
    std::size_t taken = 0;
    auto header = oncegate::net::parse_proxy_header({});
    while (header.status == ProxyHeader::Status::incomplete) {
        expect(header.missing > 0, "an incomplete header asks for more");
        taken += header.missing;
        expect(taken <= oncegate::net::longest_proxy_header, "a header is no longer than the longest");
        if (taken > input.size()) return;
        header = oncegate::net::parse_proxy_header(input.substr(0, taken));
    }
    if (header.status != ProxyHeader::Status::complete || !header.client) return;
    expect(oncegate::base::canonical_address(*header.client).has_value(), "the client that is named is an address");
}
