#!/usr/bin/env bash
# Installs the libraries and servers that this folder and the BullMQ example use. `setup.sh all` adds Valkey and Kvrocks,
# for IMPORT_FULL=1.
set -euo pipefail
cd "$(dirname "$0")/../../.."

bash tools/setup-conda.sh redis-6.2 redis-7.2 redis-8
if [ "${1:-}" = all ]; then bash tools/setup-conda.sh valkey kvrocks; fi
bash tools/setup-python.sh redis celery clients
for folder in test/compatibility/redis-libraries examples/bullmq; do
  (cd "$folder" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error)
done
(cd test/compatibility/redis-libraries/go-clients && go build -buildvcs=false -o "$OLDPWD/.programs/go-clients" .)
