#!/usr/bin/env bash
# Installs the frameworks and runtimes that this folder tests into .programs/hosts, unless they are installed. The tests run it.
set -euo pipefail
cd "$(dirname "$0")"

target=../../../.programs/hosts
checksum=$(cat setup.sh frameworks/package-lock.json | cksum)
if cmp -s - "$target/.installed" <<<"$checksum"; then exit; fi
mkdir -p "$target"
cp frameworks/package{,-lock}.json "$target"
cd "$target"

# The runtimes have one package per architecture, so they are not in the lock file.
arch=$(node --print process.arch)
runtimes=()
for version in 1.3.14 1.5.0; do runtimes+=("bun-$version@npm:@oven/bun-linux-${arch/arm64/aarch64}@$version"); done
for version in 2.5.7 2.9.10; do runtimes+=("deno-$version@npm:@deno/linux-$arch-glibc@$version"); done
for version in 24.24.0 26.0.0; do runtimes+=("node-$version@npm:node-linux-$arch@$version"); done
runtimes+=("npm-12@npm:npm@12.2.3")
npm install --no-save --no-bin-links --ignore-scripts --no-audit --no-fund --loglevel=error "${runtimes[@]}"
echo "$checksum" >.installed
