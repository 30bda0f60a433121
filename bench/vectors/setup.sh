#!/usr/bin/env bash
# Installs the stores that bench/vectors compares Holdfast with, and the tools that prepare its data sets, into .programs.
# None of them is a dependency of Holdfast. Needs Linux with glibc, and micromamba.
set -euo pipefail
cd "$(dirname "$0")/../.."

bash tools/setup-conda.sh pgvector
npm ci --prefix test/compatibility/retrieval --loglevel=error

mkdir -p .programs/vector-peers
cd .programs/vector-peers
architecture="$(node -p process.arch)"
# Optional dependencies are omitted, so zvec's native package is listed by name.
cat > package.json <<JSON
{
  "private": true,
  "dependencies": {
    "@zvec/zvec": "0.7.0",
    "@zvec/bindings-linux-$architecture": "0.7.0"
  }
}
JSON
npm install --omit=optional --no-audit --no-fund --loglevel=error
cd - >/dev/null
npm ci --prefix examples/rag/models --ignore-scripts --loglevel=error
