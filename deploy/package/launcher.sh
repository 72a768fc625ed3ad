#!/bin/sh
# Starts Oncegate with the dynamic loader and the libraries of its archive. To put the program on PATH, create a
# symbolic link to this file; a copy does not work.
set -eu
launcher=$(readlink -f -- "$0")
lib=${launcher%/*}/lib

# The bundled OpenSSL looks for CA certificates only in Debian's location. These are the locations on Debian, Alpine
# and Arch; on Red Hat; and on SUSE. The archive's own certificates are for systems that have none.
if [ -z "${SSL_CERT_FILE-}" ]; then
    for SSL_CERT_FILE in /etc/ssl/certs/ca-certificates.crt /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem \
        /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem "$lib/ca-certificates.crt"; do
        if [ -e "$SSL_CERT_FILE" ]; then break; fi
    done
    export SSL_CERT_FILE
fi
# The system's configuration can require provider modules of another OpenSSL version.
export OPENSSL_CONF="${OPENSSL_CONF:-/dev/null}"

# lib/oncegate is a link to the loader, so that the process is named oncegate. The loader expands $ORIGIN, which unlike
# a literal path may contain colons.
exec "$lib/oncegate" --library-path "\$ORIGIN" --argv0 oncegate "$lib/oncegate.bin" "$@"
