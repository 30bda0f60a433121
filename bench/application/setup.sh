#!/usr/bin/env bash
# Installs the stores and queues that the application benchmarks compare Holdfast with. None of them is a
# dependency of Holdfast. Needs Linux and micromamba.
set -euo pipefail
cd "$(dirname "$0")/../.."

bash tools/setup-conda.sh pgvector redis-7.2

mkdir -p .programs/application-peers
cd .programs/application-peers
cat > package.json <<JSON
{
  "private": true,
  "dependencies": {
    "bullmq": "6.9.14",
    "graphile-worker": "0.18.1",
    "ioredis": "6.2.0",
    "pg": "8.23.1",
    "pg-boss": "12.45.0"
  }
}
JSON
npm install --ignore-scripts --no-audit --no-fund --loglevel=error
