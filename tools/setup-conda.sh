#!/usr/bin/env bash
# Installs programs from conda-forge for tests and benchmarks: `setup-conda.sh NAME...` puts each into .programs/NAME/bin.
# Skips what is already installed. Needs micromamba on the PATH.
set -euo pipefail
cd "$(dirname "$0")/.."

declare -A specs=(
  [actionlint]='actionlint'
  [coredns]='coredns'
  [helm]='kubernetes-helm=4'
  [kubernetes]='kubernetes-server=1.34 kubernetes-client=1.34 etcd'
  [kvrocks]='kvrocks'
  [pgvector]='postgresql=18 pgvector=0.8.1'
  [redis-6.2]='redis-server=6.2'
  [redis-7.2]='redis-server=7.2'
  [redis-8]='redis-server=8'
  [valkey]='valkey-server'
)

for name in "$@"; do
  if [ -z "${specs[$name]:-}" ]; then
    echo "setup: unknown program $name; choose from: ${!specs[*]}" >&2
    exit 2
  fi
  prefix="$PWD/.programs/$name"
  [ ! -e "$prefix/.installed" ] || continue
  echo "setup: installing ${specs[$name]}"
  read -ra packages <<<"${specs[$name]}"
  micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "${packages[@]}" >/dev/null
  touch "$prefix/.installed"
done
