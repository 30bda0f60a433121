#!/usr/bin/env bash
# Installs the Milvus clients that this folder tests into .programs. Skips what is already installed.
set -euo pipefail
cd "$(dirname "$0")/../../.."

bash tools/setup-python.sh clients
# Earlier releases of pymilvus share that environment's dependencies; the tests select one with PYTHONPATH.
for version in 2.4.15 2.5.18 2.6.19; do
  target=".programs/pymilvus-$version"
  [ -d "$target/pymilvus" ] || python3 -m pip install --quiet --no-compile --no-deps --disable-pip-version-check \
    --root-user-action=ignore --target "$target" "pymilvus==$version"
done

target=.programs/milvus-node-sdks
if ! cmp -s test/compatibility/milvus-clients/package-lock.json "$target/.installed"; then
  mkdir -p "$target"
  cp test/compatibility/milvus-clients/package{,-lock}.json "$target"
  (cd "$target" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error)
  cp test/compatibility/milvus-clients/package-lock.json "$target/.installed"
fi
