#!/usr/bin/env bash
# Creates Python environments for tests: `setup-python.sh NAME...` installs the pinned requirements in
# test/compatibility/python/NAME.txt into .programs/python-NAME. Skips an environment whose requirements have not changed.
# Needs the version of Python that .python-version names.
set -euo pipefail
cd "$(dirname "$0")/.."

python="python$(<.python-version)"
for name in "$@"; do
  requirements="test/compatibility/python/$name.txt"
  if [ ! -f "$requirements" ]; then
    echo "setup: $requirements does not exist" >&2
    exit 2
  fi
  prefix="$PWD/.programs/python-$name"
  if cmp -s "$requirements" "$prefix/.installed"; then continue; fi
  echo "setup: installing $requirements"
  # Bootstrapping pip and compiling every module would take most of the installation time.
  "$python" -m venv --clear --without-pip "$prefix"
  "$python" -m pip --python "$prefix/bin/python" install --quiet --no-compile --disable-pip-version-check \
    --requirement "$requirements"
  cp "$requirements" "$prefix/.installed"
done
