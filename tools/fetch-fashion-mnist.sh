#!/usr/bin/env bash
# Puts Fashion-MNIST (60,000 and 10,000 pictures of 784 bytes, MIT licence) into a directory, for the vector benchmarks and recall tests.
#
#   tools/fetch-fashion-mnist.sh DIRECTORY
#
# It comes as a package of Debian and Ubuntu, which is unpacked and not installed: 31 MB, no root needed.
set -euo pipefail
[ "$#" -eq 1 ] || { echo "usage: $0 DIRECTORY" >&2; exit 2; }

mkdir -p "$1"
target="$(cd "$1" && pwd)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get download -qq dataset-fashion-mnist 2>/dev/null || { echo "apt-get cannot download dataset-fashion-mnist" >&2; exit 1; }
dpkg -x dataset-fashion-mnist_*.deb unpacked
find unpacked -name '*images*.gz' -exec cp {} "$target" \;
ls "$target"/train-images*.gz "$target"/t10k-images*.gz
