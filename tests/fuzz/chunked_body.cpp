// Fuzzes chunked decoding. The result must not depend on how the input is split and must match an independent parser.

#include "http1_reference.hpp"

void fuzz::run(std::string_view input) {
    const auto message = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n" + std::string(input);
    compare(parse<true>(message), ReferenceMessage(HTTP_REQUEST, without_tabs(message)));
}
