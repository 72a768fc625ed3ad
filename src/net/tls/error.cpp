#include "net/tls/error.hpp"

#include <openssl/err.h>
#include <openssl/x509_vfy.h>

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
