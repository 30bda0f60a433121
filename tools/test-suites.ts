/**
 * Assigns test files to suites. `npm test` must finish within five minutes on two cores, so the least essential slow
 * files are listed here and run with `npm run test:long`. Every other file belongs to the suite of its folder.
 */
import { globSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { PROJECT_ROOT } from './source-files.ts'

/** Sorted paths relative to the root. No file is in two suites. */
export type TestSuites = {
  /** Unit tests that use no real clock, socket or process, so a slow CPU cannot fail them. They run at low priority. */
  readonly virtualTime: readonly string[]
  /** All other unit tests. */
  readonly realTime: readonly string[]
  /** Tests that start real nodes. */
  readonly process: readonly string[]
  /** Tests that inject a fault at every position in turn, or hundreds at random positions. */
  readonly sweeps: readonly string[]
  /** Longer scenarios with real nodes. */
  readonly scenarios: readonly string[]
}

/** Directories whose code runs on a simulated environment or needs none. */
const SIMULATED = /^(sim|src\/(base|cluster|env|kv|milvus|raft|redis|replica|server|storage|vector))\//
/** Signs that a test in those directories nevertheless depends on real time. */
const REAL_TIME =
  /performance\.now|Date\.now|hrtime|timeout: \d|node:(timers|net|child_process)|env-node\/|(seed-runner|trial|object-store-suite)\.ts/

const SWEEPS = [
  'sim/commits/run-commits.test.ts',
  'sim/faults/corrupt-log.test.ts',
  'sim/moves/crash-sweep.test.ts',
  'sim/moves/run-moves.test.ts',
  'sim/seeds/access-scenarios.test.ts',
  'sim/seeds/archive-scenarios.test.ts',
  'sim/seeds/backup-scenarios.test.ts',
  'sim/seeds/fault-matrix.test.ts',
  'sim/seeds/full-disk-seed.test.ts',
  'sim/seeds/run-seed.test.ts',
  'sim/seeds/seed-runner.test.ts',
  'sim/seeds/start-crashes.test.ts',
  'sim/snapshots/crash-sweep.test.ts',
  'sim/snapshots/restored-cluster.test.ts',
  'sim/snapshots/snapshot-scenarios.test.ts',
  'src/cli/import/files/awkward-values.test.ts',
  'src/env-node/engine/rocksdb-damage.test.ts',
  'src/kv/parts.test.ts',
  'src/storage/archive/archive.test.ts',
  'src/kv/types/aggregate/aggregates.test.ts',
  'src/kv/types/aggregate/stored-bytes.test.ts',
  'src/kv/types/aggregate/tree.test.ts',
  'src/kv/types/hash/field-expiry.test.ts',
  'src/server/access/password-stories.test.ts',
  'src/server/balance/balance-stories.test.ts',
  'src/server/monitoring/node-metrics.test.ts',
  'src/server/redis/acl-stories.test.ts',
  'src/server/redis/blocking/moving-queue.test.ts',
  'src/server/redis/large-commands.test.ts',
  'src/server/redis/sentinel.test.ts',
  'src/server/redis/tracking/tracking-stories.test.ts',
  'src/server/scripts/long-scripts.test.ts',
  'src/server/redis/flow-stories.test.ts',
  'src/server/scripts/script-stories.test.ts',
  'src/storage/log/log-damage.test.ts',
  'src/storage/log/log-misread.test.ts',
  'test/faults/fuzz/fuzz.test.ts',
  'sim/regressions/cluster/atomic-commits.test.ts',
  'sim/regressions/cluster/bootstrap.test.ts',
  'sim/regressions/cluster/error-handling.test.ts',
  'sim/regressions/cluster/failover-sweep.test.ts',
  'sim/regressions/cluster/new-addresses.test.ts',
  'sim/regressions/cluster/old-copies.test.ts',
  'sim/regressions/cluster/readiness.test.ts',
  'sim/regressions/cluster/strong-reads.test.ts',
]

const SCENARIOS = [
  'test/integration/access-warnings.test.ts',
  'test/integration/alerts.test.ts',
  'test/integration/backup-fallback.test.ts',
  'test/integration/point-in-time.test.ts',
  'test/integration/bad-input.test.ts',
  'test/integration/balancing.test.ts',
  'test/integration/busy-nodes.test.ts',
  'test/integration/changed-hosts.test.ts',
  'test/integration/cli-backup.test.ts',
  'test/integration/cli-data.test.ts',
  'test/integration/cli-demo.test.ts',
  'test/integration/cli-diagnostics.test.ts',
  'test/integration/cli-export.test.ts',
  'test/integration/cli-import.test.ts',
  'test/integration/cli-offline.test.ts',
  'test/integration/cli-snapshot.test.ts',
  'test/integration/cli-start-refused.test.ts',
  'test/integration/cli-start.test.ts',
  'test/integration/cli-target.test.ts',
  'test/integration/cli-tls.test.ts',
  'test/integration/client-reconnect.test.ts',
  'test/integration/client-tls.test.ts',
  'test/integration/connect-privileges.test.ts',
  'test/integration/connect.test.ts',
  'test/integration/doctor.test.ts',
  'test/integration/eraft.test.ts',
  'test/integration/exits.test.ts',
  'test/integration/failover.test.ts',
  'test/integration/full-disk.test.ts',
  'test/integration/full-text.test.ts',
  'test/integration/history-checker.test.ts',
  'test/integration/inherited-snapshots.test.ts',
  'test/integration/large-commands.test.ts',
  'test/integration/library-api.test.ts',
  'test/integration/library-lifecycle.test.ts',
  'test/integration/library-manual.test.ts',
  'test/integration/library-snapshots.test.ts',
  'test/integration/limits-under-load.test.ts',
  'test/integration/limits.test.ts',
  'test/integration/milvus-answers.test.ts',
  'test/integration/milvus-failover.test.ts',
  'test/integration/milvus-rbac.test.ts',
  'test/integration/milvus-rest-sdk.test.ts',
  'test/integration/milvus-rest-transport.test.ts',
  'test/integration/milvus-rest.test.ts',
  'test/integration/milvus-snapshots.test.ts',
  'test/integration/milvus-tools.test.ts',
  'test/integration/milvus-writes.test.ts',
  'test/integration/moving-slots.test.ts',
  'test/integration/overload.test.ts',
  'test/integration/power-loss.test.ts',
  'test/integration/privilege-matrix.test.ts',
  'test/integration/release-fixtures.test.ts',
  'test/integration/storage-recovery.test.ts',
  'test/integration/storage-corruption.test.ts',
  'test/integration/users-recovery.test.ts',
  'test/integration/users-secrets.test.ts',
  'test/integration/vectors-on-disk.test.ts',
  'test/integration/wiped-node.test.ts',
]

export function findTestSuites(): TestSuites {
  const unit = findShort(['{src,sim,tools,bench}/**/*.test.ts'])
  return {
    virtualTime: unit.filter(usesVirtualTime),
    realTime: unit.filter((file) => !usesVirtualTime(file)),
    process: findShort(['test/integration/*.test.ts']),
    sweeps: SWEEPS,
    scenarios: SCENARIOS,
  }
}

function usesVirtualTime(file: string): boolean {
  return SIMULATED.test(file) && !REAL_TIME.test(readFileSync(path.join(PROJECT_ROOT, file), 'utf8'))
}

function findShort(patterns: readonly string[]): readonly string[] {
  const found = globSync(patterns, { cwd: PROJECT_ROOT }).sort()
  return found.filter((file) => !SWEEPS.includes(file) && !SCENARIOS.includes(file))
}
