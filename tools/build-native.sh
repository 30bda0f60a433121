#!/usr/bin/env bash
# Compiles the libraries in native/, which are committed so that users need no compiler. With --check, fails unless the committed
# files have the same bytes as a new build. Needs Debian 12 and `setup-debian.sh platforms`.
set -euo pipefail
cd "$(dirname "$0")/../native"

built=$(mktemp -d)
trap 'rm -r "$built"' EXIT
# Debian 12's GCC calls C23 gnu2x.
# The output has no build ID or compiler version. `nodelete` keeps a library loaded after the thread that loaded it exits.
flags=(-std=gnu2x -shared -fPIC -Os -s -nostdlib -fno-ident -Wall -Wextra -Werror -Wl,--build-id=none,-z,nodelete,-z,norelro,-z,noseparate-code)
x86_64-linux-gnu-gcc "${flags[@]}" allocator.c -o "$built/allocator-x64.node"
aarch64-linux-gnu-gcc "${flags[@]}" allocator.c -o "$built/allocator-arm64.node"

# Fused multiply-adds would round differently from the WebAssembly kernel. The other flags avoid calls into libm and libgcc.
search=(-O2 -fvisibility=hidden -ffp-contract=off -fno-math-errno -fno-strict-aliasing search/{addon,distances,graph,mapping,sse2-distances}.c)
x86_64-linux-gnu-gcc "${flags[@]}" "${search[@]}" -o "$built/search-x64.node"
aarch64-linux-gnu-gcc "${flags[@]}" "${search[@]}" -mno-outline-atomics -o "$built/search-arm64.node"

# musl ignores a SONAME: it recognises a loaded library only by the file name under which it has searched for it. The shim
# therefore depends on stubs of the two libraries that RocksDB names. A real libatomic in /usr/lib takes precedence.
stubs=(libatomic.so.1 ld-linux-x86-64.so.2)
for stub in "${stubs[@]}"; do x86_64-linux-gnu-gcc "${flags[@]}" -Wl,-soname,"$stub" -x c /dev/null -o "$built/$stub"; done
x86_64-linux-gnu-gcc "${flags[@]}" -fno-builtin -Wno-unused-parameter musl.c -o "$built/musl-x64.node" \
  -Wl,--no-as-needed,-rpath,'/usr/lib:$ORIGIN' "${stubs[@]/#/$built/}"

for file in "$built"/*; do
  if [ "${1:-}" = --check ]; then cmp "$file" "${file##*/}"; else install -m 644 "$file" .; fi
done
