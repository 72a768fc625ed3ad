#include "net/tls/openssl.hpp"

#include <openssl/err.h>
#include <openssl/x509_vfy.h>

#include <new>
#include <system_error>

namespace oncegate::net {

namespace {

/// In the TLS error category, positive values are packed OpenSSL errors and negative values are negated X.509
/// verification errors. The value 1 is free, because packed errors always have a library number in the high bits.
constexpr int truncated_value = 1;

std::string reason_string(unsigned long packed) {
    const char* reason = ERR_reason_error_string(packed);
    return reason != nullptr ? reason : "unknown TLS error";
}

class TlsCategory final : public std::error_category {
 public:
    const char* name() const noexcept override { return "tls"; }
    std::string message(int value) const override {
        if (value == truncated_value) return "the connection was closed without a TLS close_notify alert";
        if (value < 0) return X509_verify_cert_error_string(-static_cast<long>(value));
        return reason_string(static_cast<unsigned long>(value));
    }
};

boost::system::error_code tls_error(int value) {
    static const TlsCategory category;
    return std::error_code(value, category);
}

}  // namespace

Openssl<SSL_CTX> make_tls_context(const SSL_METHOD* method) {
    Openssl<SSL_CTX> context(SSL_CTX_new(method));
    if (!context || SSL_CTX_set_min_proto_version(context.get(), TLS1_2_VERSION) != 1) throw std::bad_alloc();
    SSL_CTX_set_options(context.get(), SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_mode(context.get(),
                     SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_read_ahead(context.get(), 1);  // Avoids separate system calls for each record header and payload.
    return context;
}

boost::system::error_code tls_truncated() { return tls_error(truncated_value); }

boost::system::error_code last_tls_error(const SSL* ssl) {
    const unsigned long packed = ERR_get_error();
    ERR_clear_error();
    const long verify_result = SSL_get_verify_result(ssl);
    if (verify_result != X509_V_OK && ERR_GET_REASON(packed) == SSL_R_CERTIFICATE_VERIFY_FAILED)
        return tls_error(-static_cast<int>(verify_result));
    const bool is_system_error = packed == 0 || ERR_SYSTEM_ERROR(packed);
    return tls_error(static_cast<int>(is_system_error ? ERR_PACK(ERR_LIB_SSL, 0, ERR_R_INTERNAL_ERROR) : packed));
}

std::string last_tls_reason() {
    const unsigned long packed = ERR_peek_last_error();
    ERR_clear_error();
    return reason_string(packed);
}

}  // namespace oncegate::net
