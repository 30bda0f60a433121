#!/usr/bin/env bash
# Runs the platform tests on stand-ins for other platforms. Needs Debian 12 on x64, user namespaces and `npm run build`.
#
#   run.sh [PLATFORM...]    slim, musl; by default, all
#
# ONLY=REGEXP selects tests by name, and FILES='FILE...' by file.
set -euo pipefail
cd "$(dirname "$0")/../../.."

# The GitHub workflow has the same list.
FILES=${FILES:-test/faults/platforms/platform.test.ts
  src/env-node/files/busy-files.test.ts
  src/env-node/engine/rocksdb-engine.test.ts
  src/env-node/vector-index/usearch-index.test.ts
  src/env-node/object-store/directory-store.test.ts}
TEST=(--no-warnings --test --test-concurrency=1 --test-reporter=spec --test-name-pattern="${ONLY:-.}" $FILES)

# Like a slim image, but with only the libraries that Node.js itself needs.
on_slim() {
  local node=$PWD/node_modules/node/bin/node
  mkdir "$TMPDIR/lib"
  ldd "$node" | grep -o '/[^ ]*' | xargs cp -t "$TMPDIR/lib"
  mount --bind "$TMPDIR/lib" /usr/lib/x86_64-linux-gnu
  exec "$node" "${TEST[@]}"
}

# The loaders of the addons recognise Alpine by a file in /etc.
on_musl() {
  local musl=$PWD/.programs/platforms/musl
  unset NODE_EXTRA_CA_CERTS
  mkdir "$TMPDIR/etc"
  cp /etc/{hosts,passwd} "$TMPDIR/etc"
  touch "$TMPDIR/etc/alpine-release"
  echo "$musl" >"$TMPDIR/etc/ld-musl-x86_64.path"
  mount --bind "$musl/usr/lib/x86_64-linux-musl/libc.so" /lib/ld-musl-x86_64.so.1
  mount --bind "$TMPDIR/etc" /etc
  # npm drops usearch if this check of its install script fails.
  (cd node_modules/usearch && "$musl/node" ../node-gyp-build/build-test.js)
  EXPECTED_LIBRARY=musl-x64.node exec "$musl/node" "${TEST[@]}"
}

if [ "${1:-}" = --inside ]; then
  ip link set lo up
  "on_$2"
fi

bash test/faults/platforms/setup.sh
[ $# -gt 0 ] || set -- slim musl
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
for platform in "$@"; do
  echo "== $platform =="
  TMPDIR=$(mktemp -d -p "$scratch") timeout 900 unshare --map-root-user --mount --net bash test/faults/platforms/run.sh --inside "$platform"
done
