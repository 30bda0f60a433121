#!/usr/bin/env bash
# Installs the peers of `npm run bench`, embeds its texts and builds the indexes that it searches. All but etcd goes
# into .programs. Needs Debian 12, micromamba and access to Hugging Face.
set -euo pipefail
cd "$(dirname "$0")/../.."

bash tools/setup-debian.sh bench
bash tools/setup-conda.sh kvrocks
bash bench/application/setup.sh
bash bench/vectors/setup.sh
node bench/vectors/main.ts text-50k --prepare --reuse --scopes all --only connect,pgvector,library,zvec
node bench/vectors/tenants.ts text-50k --prepare --percents 1 --only library,zvec
