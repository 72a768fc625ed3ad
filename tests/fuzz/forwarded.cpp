// What proxies before this one say about the client: values of field lines, below the host that was asked for. An
// element that is added here is read behind theirs, and as it was meant.

#include "http/routing/forwarded.hpp"

#include "fuzz.hpp"
#include "http/authority.hpp"
#include "http/routing/client_address.hpp"

void fuzz::run(std::string_view input) {
    using namespace oncegate::base;
    using namespace oncegate::http;
    auto host = take_until(input, '\n');
    if (!is_host_and_port(host, PortRule::optional)) host = {};
    Fields fields;
    while (!input.empty()) {
        const auto value = take_until(input, '\n');
        fields.add(value.starts_with("for=") || value.starts_with("proto=") ? "Forwarded" : "X-Forwarded-For", value);
    }
    const std::vector<Cidr> trusted{*Cidr::parse("10.0.0.0/8"), *Cidr::parse("2001:db8::/32")};
    Peer peer;
    peer.address = "10.0.0.1";
    peer.trust = Peer::Trust::trusted;
    const auto client = client_address(peer, fields, trusted);
    expect(canonical_address(client) == client, "the client is an address, in its one spelling");
    const auto scheme = client_scheme(peer, fields, trusted);
    expect(scheme == "http" || scheme == "https", "the scheme is one of the two");
    peer.trust = Peer::Trust::none;
    expect(client_address(peer, fields, trusted) == peer.address, "whoever is not trusted speaks for nobody");

    const auto before = parse_forwarded(fields);
    std::string own;
    append_forwarded(own, client, host, scheme);
    fields.add("Forwarded", own);
    const auto after = parse_forwarded(fields);
    if (!before) return expect(!after, "what is malformed stays so");
    expect(after && after->size() == before->size() + 1, "an element that is added is one more");
    const auto node = client.find(':') == std::string::npos ? client : "[" + client + "]";
    expect(after->back().node == node && after->back().proto == scheme, "an element is read as it was meant");
}
