// Fuzzes the PROXY protocol parser. As on a real connection, the parser receives only as many bytes as it requests.

#include "base/cidr.hpp"
#include "fuzz.hpp"
#include "net/proxy_protocol.hpp"

void fuzz::run(std::string_view input) {
    using oncegate::net::ProxyHeader;
    std::size_t consumed = 0;
    auto header = oncegate::net::parse_proxy_header({});
    while (header.status == ProxyHeader::Status::incomplete) {
        expect(header.missing > 0, "an incomplete header needs more bytes");
        consumed += header.missing;
        expect(consumed <= oncegate::net::max_proxy_header_bytes, "the header size is within the limit");
        if (consumed > input.size()) return;
        header = oncegate::net::parse_proxy_header(input.substr(0, consumed));
    }
    if (header.status != ProxyHeader::Status::complete || !header.client) return;
    expect(oncegate::base::canonical_address(*header.client).has_value(), "the client address is valid");
}
