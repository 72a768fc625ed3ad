#pragma once
// Generates certificates at test time, in a temporary directory that the destructor removes, so no private key
// persists. It calls OpenSSL directly and is independent of the code under test.

#include <chrono>
#include <memory>
#include <string>
#include <vector>

#include "support/temporary_directory.hpp"

namespace oncegate::test {

/// Paths of PEM files.
struct CertificateFiles {
    std::string certificate;
    std::string private_key;
};

/// The properties of a certificate to generate.
struct CertificateSpec {
    enum class Key { ecdsa, rsa, weak_rsa, ed25519 };
    std::string common_name;
    std::vector<std::string> names{};  ///< "DNS:a.example", "IP:127.0.0.1", "URI:spiffe://x/y", "email:a@b.example"
    Key key = Key::ecdsa;
    std::chrono::hours valid_from{-1};  ///< Relative to the current time.
    std::chrono::hours valid_to{24};
};

class TestAuthority {
 public:
    explicit TestAuthority(const std::string& common_name = "Test Authority");
    ~TestAuthority();
    TestAuthority(const TestAuthority&) = delete;
    TestAuthority& operator=(const TestAuthority&) = delete;

    /// Returns the path of the CA certificate.
    const std::string& certificate() const { return certificate_; }

    CertificateFiles issue(const CertificateSpec& spec) const;

    /// Like issue(), but signs with a new intermediate CA. The file contains the leaf, followed by the intermediate.
    CertificateFiles issue_with_intermediate(const CertificateSpec& spec) const;

    /// Writes a password-protected copy of the private key and returns its path.
    std::string encrypted_key(const CertificateFiles& files) const;

    /// Writes `contents` to a new temporary file and returns its path.
    std::string write_file(const std::string& contents) const;

 private:
    struct Signer;
    std::string next_path(const std::string& extension) const;
    CertificateFiles write(const Signer& leaf, const Signer* intermediate) const;

    TemporaryDirectory directory_;
    mutable int files_ = 0;
    std::unique_ptr<Signer> root_;
    std::string certificate_;
};

/// Returns the contents of a PEM file.
std::string read_pem_file(const std::string& path);

/// Returns the SHA-256 fingerprint of the first certificate in a file, in lower-case hex.
std::string certificate_fingerprint(const std::string& path);

}  // namespace oncegate::test
