#include "net/tls/bio.hpp"

#include <new>

namespace oncegate::net {

namespace {

TlsTransport& get_transport(BIO* bio) { return *static_cast<TlsTransport*>(BIO_get_data(bio)); }

int read_bio(BIO* bio, char* buffer, int capacity) {
    BIO_clear_retry_flags(bio);
    auto& transport = get_transport(bio);
    const auto size = static_cast<std::size_t>(capacity);
    const IoResult read = transport.stream->try_read({buffer, size});
    transport.drained = read.bytes < size;
    if (!read.error) return static_cast<int>(read.bytes);
    if (would_block(read.error)) {
        BIO_set_retry_read(bio);
        return -1;
    }
    transport.error = read.error;
    return read.error == asio::error::eof ? 0 : -1;
}

int write_bio(BIO* bio, const char* data, int size) {
    BIO_clear_retry_flags(bio);
    auto& transport = get_transport(bio);
    const IoResult written = transport.stream->try_write({data, static_cast<std::size_t>(size)});
    transport.bytes_sent += written.bytes;
    if (!written.error) return static_cast<int>(written.bytes);
    if (would_block(written.error)) {
        BIO_set_retry_write(bio);
    } else {
        transport.error = written.error;
    }
    return -1;
}

/// Handles BIO control commands. Only a flush succeeds.
/// BIO_CTRL_EOF is deliberately unsupported. OpenSSL would treat the end of input as fatal and prevent further writes.
long control_bio(BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1 : 0; }

int create_bio(BIO* bio) {
    BIO_set_init(bio, 1);
    return 1;
}

const BIO_METHOD* transport_method() {
    static const Openssl<BIO_METHOD> method = [] {
        Openssl<BIO_METHOD> result(BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "stream"));
        if (!result) throw std::bad_alloc();
        BIO_meth_set_create(result.get(), create_bio);
        BIO_meth_set_read(result.get(), read_bio);
        BIO_meth_set_write(result.get(), write_bio);
        BIO_meth_set_ctrl(result.get(), control_bio);
        return result;
    }();
    return method.get();
}

}  // namespace

Openssl<BIO> TlsTransport::make_bio() {
    Openssl<BIO> bio(BIO_new(transport_method()));
    if (!bio) throw std::bad_alloc();
    BIO_set_data(bio.get(), this);
    return bio;
}

}  // namespace oncegate::net
