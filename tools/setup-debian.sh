#!/usr/bin/env bash
# Installs the test dependencies besides Node on Debian or Ubuntu: redis-server and its tools, redis_exporter, a C
# compiler, the network namespace tools (test/faults/nemesis), openssl, bindfs, Chromium, and promtool to check the alerts.
# `setup-debian.sh bench` adds etcd and strace, and `setup-debian.sh platforms` musl, QEMU and a cross compiler. Skips what is already
# installed. Needs root, or sudo without a password.
set -euo pipefail

packages=(redis-server redis-tools openssl gcc libc6-dev iproute2 procps prometheus prometheus-redis-exporter haproxy chromium bindfs)
case "${1:-}" in
  '') ;;
  bench) packages+=(etcd-server etcd-client strace) ;;
  platforms) packages+=(musl unzip gcc-aarch64-linux-gnu libc6-dev-arm64-cross libstdc++6-arm64-cross qemu-user) ;;
  *)
    echo "setup: unknown argument $1; use bench or platforms" >&2
    exit 2
    ;;
esac

missing=()
for package in "${packages[@]}"; do
  dpkg-query --show --showformat='${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
done
if [ "${#missing[@]}" -eq 0 ]; then
  echo "setup: ${packages[*]} are installed"
  exit 0
fi

as_root=()
[ "$(id -u)" -eq 0 ] || as_root=(sudo --non-interactive)

# Keep the packages from starting servers; the tests and benchmarks start their own.
policy=/usr/sbin/policy-rc.d
made_policy=false
if [ ! -e "$policy" ]; then
  printf '#!/bin/sh\nexit 101\n' | "${as_root[@]}" tee "$policy" >/dev/null
  "${as_root[@]}" chmod 755 "$policy"
  made_policy=true
fi
restore_policy() { if $made_policy; then "${as_root[@]}" rm -f "$policy"; fi; }
trap restore_policy EXIT

echo "setup: installing ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
"${as_root[@]}" apt-get update -qq
"${as_root[@]}" apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
redis-server --version
