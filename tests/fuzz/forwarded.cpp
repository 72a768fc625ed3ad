// Fuzzes Forwarded and X-Forwarded-For handling. The first input line is the requested host, and each remaining line is
// a header value. An element appended by the proxy must parse back unchanged as the last element.

#include "http/routing/client_address.hpp"

#include "fuzz.hpp"
#include "http/target.hpp"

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
    expect(canonical_address(client) == client, "the client address is canonical");
    const auto scheme = client_scheme(peer, fields, trusted);
    expect(scheme == "http" || scheme == "https", "the scheme is http or https");
    peer.trust = Peer::Trust::none;
    expect(client_address(peer, fields, trusted) == peer.address, "headers from an untrusted peer are ignored");

    const auto before = parse_forwarded(fields);
    std::string element;
    append_forwarded(element, client, host, scheme);
    fields.add("Forwarded", element);
    const auto after = parse_forwarded(fields);
    if (!before) return expect(!after, "a malformed header remains malformed after appending");
    expect(after && after->size() == before->size() + 1, "exactly one element is appended");
    const auto node = client.find(':') == std::string::npos ? client : "[" + client + "]";
    expect(after->back().node == node && after->back().proto == scheme, "the appended element round-trips");
}
