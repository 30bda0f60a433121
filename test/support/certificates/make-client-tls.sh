#!/usr/bin/env bash
# Regenerates the certificates of the client TLS tests. One CA issues them all, and only the tests trust it.
set -euo pipefail
mkdir -p "$(dirname "$0")/client-tls"
cd "$(dirname "$0")/client-tls"

key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
openssl req -x509 "${key[@]}" -days 36500 -subj '/CN=client TLS test CA' -keyout ca.key -out ca.crt

# issue NAME DAYS EXTENSION
issue() {
  openssl req -new "${key[@]}" -subj "/CN=$1" -keyout "$1.key" |
    openssl x509 -req -CA ca.crt -CAkey ca.key -days "$2" -extfile <(echo "$3") -out "$1.crt"
}
issue server 36500 subjectAltName=DNS:localhost,IP:127.0.0.1
issue renewed 36500 subjectAltName=DNS:localhost,IP:127.0.0.1
issue expired -1 subjectAltName=DNS:localhost,IP:127.0.0.1
issue named 36500 subjectAltName=DNS:db.example
issue client 36500 extendedKeyUsage=clientAuth
rm ca.key
