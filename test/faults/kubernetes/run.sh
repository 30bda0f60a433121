#!/usr/bin/env bash
# Builds the images of this checkout and of the previous release, and runs the tests on the cluster of cluster.sh.
# Exits with 77 and the reason if this host cannot run a kubelet.
#
# To debug, start the cluster with `run.sh up`. A release outlives a failed or partial run, so steps can run one by one:
#   cluster.sh run env STEPS='install|frozen' node test/faults/kubernetes/manual.test.ts
#   cluster.sh run kubectl --namespace manual get pods
#   cluster.sh down
set -euo pipefail
cd "$(dirname "$0")/../../.."
cluster=test/faults/kubernetes/cluster.sh

$cluster check
$cluster prepare
[ -d test/compatibility/redis-libraries/node_modules ] || npm ci --prefix test/compatibility/redis-libraries --loglevel=error
current=$(node --print 'require("./package.json").version')
previous=$(node --print 'require("./tools/previous-release.ts").LATEST_RELEASE.name')
commit=$(node --print 'require("./tools/previous-release.ts").LATEST_RELEASE.commit')

checkout=$(mktemp -d)
trap 'rm -r "$checkout"' EXIT
git archive "$commit" | tar -x -C "$checkout"
$cluster has "holdfast:$previous" || $cluster build "$checkout" "holdfast:$previous"
$cluster build "$PWD" "holdfast:$current"

[ "${1:-}" = up ] || trap 'rm -r "$checkout"; $cluster down' EXIT
$cluster up
for version in "$previous" "$current"; do $cluster load "holdfast:$version"; done
[ "${1:-}" = up ] || $cluster run node --test --test-concurrency=1 'test/faults/kubernetes/*.test.ts'
