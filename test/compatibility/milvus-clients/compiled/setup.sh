#!/usr/bin/env bash
# Builds the sessions of the Go and Java SDKs into .programs, for sdks.test.ts. Needs Go 1.27, JDK 25 and Maven 3.10.
# Skips a session whose sources have not changed.
set -euo pipefail
cd "$(dirname "$0")"
programs="$(cd ../../../.. && pwd)/.programs"

build_go() {
  go build -C go -mod=readonly -o "$1/session" .
}

build_java() {
  mvn --batch-mode --quiet --file java/pom.xml validate dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$1/lib"
  javac --release 25 -proc:none -classpath "$1/lib/*" -d "$1" java/Session.java
}

for language in go java; do
  target="$programs/milvus-$language-sdk"
  checksum=$(cat "$language"/* | cksum)
  if [ "$checksum" = "$(cat "$target/.installed" 2>/dev/null)" ]; then continue; fi
  echo "setup: building test/compatibility/milvus-clients/compiled/$language"
  rm -rf "$target"
  mkdir -p "$target"
  "build_$language" "$target"
  echo "$checksum" >"$target/.installed"
done
