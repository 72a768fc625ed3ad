#include "support/net/test_certificates.hpp"

#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509v3.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <fstream>
#include <sstream>
#include <stdexcept>

#include "base/crypto/openssl.hpp"

namespace oncegate::test {

namespace {

struct Free : base::OpensslFree {
    using OpensslFree::operator();
    void operator()(X509_EXTENSION* extension) const { X509_EXTENSION_free(extension); }
    void operator()(std::FILE* file) const { std::fclose(file); }
};
template <class T>
using Owned = std::unique_ptr<T, Free>;

void require_success(bool ok, const char* subject) {
    if (!ok) throw std::runtime_error(std::string("cannot generate test certificates; failed step: ").append(subject));
}

EVP_PKEY* make_key(CertificateSpec::Key kind) {
    if (kind == CertificateSpec::Key::rsa) return EVP_RSA_gen(2048);
    if (kind == CertificateSpec::Key::weak_rsa) return EVP_RSA_gen(512);
    if (kind == CertificateSpec::Key::ed25519) return EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519");
    return EVP_EC_gen("P-256");
}

void add_extension(X509* certificate, X509* issuer, int kind, const std::string& value) {
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
    const Owned<X509_EXTENSION> extension(X509V3_EXT_conf_nid(nullptr, &context, kind, value.c_str()));
    require_success(extension && X509_add_ext(certificate, extension.get(), -1) == 1, "extension");
}

void set_subject(X509* certificate, const std::string& common_name) {
    X509_NAME* subject = X509_get_subject_name(certificate);
    const auto add = [&](const char* field, const std::string& value) {
        X509_NAME_add_entry_by_txt(subject, field, MBSTRING_UTF8, reinterpret_cast<const unsigned char*>(value.data()),
                                   static_cast<int>(value.size()), -1, 0);
    };
    add("O", "Example");
    if (!common_name.empty()) add("CN", common_name);
}

std::string join_names(const std::vector<std::string>& names) {
    std::string result;
    for (const auto& name : names) result.append(result.empty() ? "" : ",").append(name);
    return result;
}

Owned<std::FILE> create(const std::string& path) {
    Owned<std::FILE> file(std::fopen(path.c_str(), "w"));
    require_success(file != nullptr, "file");
    return file;
}

}  // namespace

struct TestAuthority::Signer {
    enum class Use { authority, leaf };

    /// Generates a key and a certificate. The certificate is self-signed if `issuer` is null.
    Signer(const CertificateSpec& spec, const Signer* issuer, Use use)
        : key(make_key(spec.key)), certificate(X509_new()) {
        static std::atomic<long> serial{1};
        X509* x509 = certificate.get();
        require_success(key && x509 != nullptr, "memory");
        X509_set_version(x509, X509_VERSION_3);
        ASN1_INTEGER_set(X509_get_serialNumber(x509), ::getpid() * 1000L + serial++);
        X509_gmtime_adj(X509_getm_notBefore(x509), std::chrono::seconds(spec.valid_from).count());
        X509_gmtime_adj(X509_getm_notAfter(x509), std::chrono::seconds(spec.valid_to).count());
        X509_set_pubkey(x509, key.get());
        set_subject(x509, spec.common_name);
        X509* parent = issuer != nullptr ? issuer->certificate.get() : x509;
        X509_set_issuer_name(x509, X509_get_subject_name(parent));
        add_extension(x509, parent, NID_basic_constraints, use == Use::authority ? "critical,CA:TRUE" : "CA:FALSE");
        add_extension(x509, parent, NID_subject_key_identifier, "hash");
        if (!spec.names.empty()) add_extension(x509, parent, NID_subject_alt_name, join_names(spec.names));
        EVP_PKEY* signing_key = issuer != nullptr ? issuer->key.get() : key.get();
        const bool has_builtin_digest = EVP_PKEY_get_base_id(signing_key) == EVP_PKEY_ED25519;
        require_success(X509_sign(x509, signing_key, has_builtin_digest ? nullptr : EVP_sha256()) > 0, "signature");
    }

    Owned<EVP_PKEY> key;
    Owned<X509> certificate;
};

TestAuthority::TestAuthority(const std::string& common_name) {
    CertificateSpec spec;
    spec.common_name = common_name;
    root_ = std::make_unique<Signer>(spec, nullptr, Signer::Use::authority);
    certificate_ = next_path(".crt");
    PEM_write_X509(create(certificate_).get(), root_->certificate.get());
}

TestAuthority::~TestAuthority() = default;

std::string TestAuthority::next_path(const std::string& extension) const {
    return (directory_.path() / std::to_string(files_++).append(extension)).string();
}

CertificateFiles TestAuthority::write(const Signer& leaf, const Signer* intermediate) const {
    CertificateFiles files{next_path(".crt"), next_path(".key")};
    const auto certificates = create(files.certificate);
    PEM_write_X509(certificates.get(), leaf.certificate.get());
    if (intermediate != nullptr) PEM_write_X509(certificates.get(), intermediate->certificate.get());
    PEM_write_PrivateKey(create(files.private_key).get(), leaf.key.get(), nullptr, nullptr, 0, nullptr, nullptr);
    return files;
}

CertificateFiles TestAuthority::issue(const CertificateSpec& spec) const {
    const Signer leaf(spec, root_.get(), Signer::Use::leaf);
    return write(leaf, nullptr);
}

CertificateFiles TestAuthority::issue_with_intermediate(const CertificateSpec& spec) const {
    CertificateSpec intermediate_spec;
    intermediate_spec.common_name = "Intermediate";
    const Signer intermediate(intermediate_spec, root_.get(), Signer::Use::authority);
    const Signer leaf(spec, &intermediate, Signer::Use::leaf);
    return write(leaf, &intermediate);
}

std::string TestAuthority::encrypted_key(const CertificateFiles& files) const {
    const Owned<std::FILE> plain(std::fopen(files.private_key.c_str(), "r"));
    const Owned<EVP_PKEY> key(PEM_read_PrivateKey(plain.get(), nullptr, nullptr, nullptr));
    require_success(key != nullptr, "key");
    const std::string path = next_path(".key");
    std::string password = "secret";
    PEM_write_PKCS8PrivateKey(create(path).get(), key.get(), EVP_aes_256_cbc(), password.data(),
                              static_cast<int>(password.size()), nullptr, nullptr);
    return path;
}

std::string TestAuthority::write_file(const std::string& contents) const {
    const std::string path = next_path(".pem");
    std::ofstream(path) << contents;
    return path;
}

std::string read_pem_file(const std::string& path) {
    std::ostringstream result;
    result << std::ifstream(path).rdbuf();
    return result.str();
}

std::string certificate_fingerprint(const std::string& path) {
    const Owned<std::FILE> file(std::fopen(path.c_str(), "r"));
    const Owned<X509> certificate(PEM_read_X509(file.get(), nullptr, nullptr, nullptr));
    require_success(certificate != nullptr, "certificate");
    unsigned char* der = nullptr;
    const int size = i2d_X509(certificate.get(), &der);
    unsigned char digest[32];
    EVP_Q_digest(nullptr, "SHA256", nullptr, der, static_cast<std::size_t>(size), digest, nullptr);
    OPENSSL_free(der);
    std::string text;
    for (const unsigned char byte : digest) {
        char hex[3];
        std::snprintf(hex, sizeof hex, "%02x", byte);
        text += hex;
    }
    return text;
}

}  // namespace oncegate::test
