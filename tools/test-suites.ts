/**
 * Assigns test files to `npm test` and to the two parts of `npm run test:long`.
 *
 * `npm test` runs the unit tests under `src`, and `QUICK_TESTS`. The long run has everything else: most of `test/integration`,
 * the tests under `sim`, `tools` and `bench`, and the files in `SLOW_UNIT_TESTS` and `SWEEPS`. Its part `core` is what the gate
 * lists (ci/gate.ts), and `rest` runs before a release.
 */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { CORE_JOBS } from './ci/gate.ts'
import { PROJECT_ROOT } from './source-files.ts'

export type TestRun = 'quick' | 'core' | 'rest'

/** Directories whose code runs on a simulated environment or needs none. */
const SIMULATED = /^(sim|src\/(base|env|milvus|raft|redis|replica|server|state|storage))\//
/** Signs that a test in those directories nevertheless depends on real time. */
const REAL_TIME =
  /performance\.now|Date\.now|hrtime|timeout: \d|node:(timers|net|child_process)|env-node\/|(seed-runner|trial|object-store-suite)\.ts/

/** Tests that inject a fault at every position in turn, or hundreds at random positions. */
const SWEEPS = [
  'sim/availability/run-availability.test.ts',
  'sim/backup/run-cuts.test.ts',
  'sim/backup/run-proof.test.ts',
  'sim/commits/run-commits.test.ts',
  'sim/faults/corrupt-log.test.ts',
  'sim/library/run-library.test.ts',
  'sim/moves/crash-sweep.test.ts',
  'sim/moves/run-moves.test.ts',
  'sim/quorum-loss/crash-sweep.test.ts',
  'sim/quorum-loss/damaged-backups.test.ts',
  'sim/quorum-loss/loss-scenarios.test.ts',
  'sim/quorum-loss/run-quorum-loss.test.ts',
  'sim/quorum-loss/schema-loss.test.ts',
  'sim/quorum-loss/switched-copies.test.ts',
  'sim/recovery/run-recovery.test.ts',
  'sim/seeds/access-scenarios.test.ts',
  'sim/seeds/archive-scenarios.test.ts',
  'sim/seeds/backup-scenarios.test.ts',
  'sim/seeds/fault-matrix.test.ts',
  'sim/seeds/full-disk-seed.test.ts',
  'sim/seeds/run-seed.test.ts',
  'sim/seeds/seed-runner.test.ts',
  'sim/seeds/start-crashes.test.ts',
  'sim/snapshots/crash-sweep.test.ts',
  'sim/snapshots/replacement-sweep.test.ts',
  'sim/snapshots/restored-cluster.test.ts',
  'sim/snapshots/snapshot-scenarios.test.ts',
  'src/transfer/import/files/awkward-values.test.ts',
  'src/transfer/import/files/csv-layouts.test.ts',
  'src/transfer/import/files/scripts.test.ts',
  'src/env-node/engine/rocksdb-corruption.test.ts',
  'src/state/keys/transactions/parts.test.ts',
  'src/server/backup/format/archive.test.ts',
  'src/state/keys/types/aggregate/aggregates.test.ts',
  'src/state/keys/types/aggregate/stored-bytes.test.ts',
  'src/state/keys/types/aggregate/tree.test.ts',
  'src/state/keys/types/hash/field-expiry.test.ts',
  'src/state/keys/types/queue/queue.test.ts',
  'src/server/control/access/password-scenarios.test.ts',
  'src/server/placement/balance/balance-scenarios.test.ts',
  'src/server/monitoring/node-metrics.test.ts',
  'src/server/gateway/redis/acl-scenarios.test.ts',
  'src/server/gateway/redis/blocking/moving-queue.test.ts',
  'src/server/gateway/redis/large-commands.test.ts',
  'src/server/gateway/redis/sentinel.test.ts',
  'src/server/gateway/redis/tracking/tracking-scenarios.test.ts',
  'src/server/gateway/scripts/long-scripts.test.ts',
  'src/server/gateway/redis/flow-scenarios.test.ts',
  'src/server/gateway/scripts/script-scenarios.test.ts',
  'src/storage/log/log-corruption.test.ts',
  'src/storage/log/log-misread.test.ts',
  'test/faults/fuzz/fuzz.test.ts',
  'sim/regressions/cluster/atomic-commits.test.ts',
  'sim/regressions/cluster/bootstrap.test.ts',
  'sim/regressions/cluster/error-handling.test.ts',
  'sim/regressions/cluster/failover-sweep.test.ts',
  'sim/regressions/cluster/new-addresses.test.ts',
  'sim/regressions/cluster/old-copies.test.ts',
  'sim/regressions/library/queues.test.ts',
  'sim/regressions/cluster/readiness.test.ts',
  'sim/regressions/cluster/recovery-monitoring.test.ts',
  'sim/regressions/cluster/strong-reads.test.ts',
]

/** Unit tests under `src` that use more than about 1.5 s of CPU time. */
const SLOW_UNIT_TESTS = [
  'src/transfer/export/round-trip.test.ts',
  'src/env-node/engine/rocksdb-engine.test.ts',
  'src/env-node/engine/rocksdb-growth.test.ts',
  'src/env-node/lua/node-lua.test.ts',
  'src/env-node/object-store/directory-store.test.ts',
  'src/env-node/vector-index/usearch-index.test.ts',
  'src/env-node/watchdog.test.ts',
  'src/state/keys/bounded-reads.test.ts',
  'src/raft/raft-random.test.ts',
  'src/redis/resp/resp-parser.test.ts',
  'src/replica/apply/applier.test.ts',
  'src/replica/catch-up/catching-up.test.ts',
  'src/replica/repair/reopen-replica.test.ts',
  'src/replica/repair/scrub-log.test.ts',
  'src/replica/repair/degraded.test.ts',
  'src/server/node/cluster-scenarios.test.ts',
  'src/server/control/growing.test.ts',
  'src/server/placement/moves/moving-slots.test.ts',
  'src/server/tables/compaction/compaction-scheduler.test.ts',
  'src/server/views/scalar-indexes.test.ts',
  'src/server/views/vector-indexes/segment-indexes.test.ts',
  'src/server/backup/create/backup-chains.test.ts',
  'src/server/backup/create/create-backup.test.ts',
  'src/storage/log/log-crash.test.ts',
  'src/storage/log/log-scrub.test.ts',
  'src/storage/log/log-second-loss.test.ts',
  'src/state/tables/distance/vector-table.test.ts',
  'src/state/tables/shard/merge-run.test.ts',
]

/** The embedded library, a node process with a Redis client, and the gate's budget. */
const QUICK_TESTS = [
  'test/integration/protocols/half-closed-client.test.ts',
  'test/integration/library/library.test.ts',
  'tools/ci/gate.test.ts',
]

/** Sorted paths relative to the root. Throws if a list names a file that does not exist. */
export function findTestFiles(run: TestRun): readonly string[] {
  const patterns = [
    '{src,sim,tools,bench}/**/*.test.ts',
    'test/integration/{backups,cli,cluster,library,limits,manual,protocols,search,security,storage,tables}/*.test.ts',
    'test/faults/fuzz/*.test.ts',
  ]
  const all = globSync(patterns, { cwd: PROJECT_ROOT, exclude: ['**/node_modules'] }).sort()
  const missing = [...SWEEPS, ...SLOW_UNIT_TESTS, ...QUICK_TESTS].filter((file) => !all.includes(file))
  assert(missing.length === 0, `tools/test-suites.ts lists files that do not exist: ${missing.join(', ')}`)
  return all.filter((file) => runOf(file) === run)
}

/** A unit test shares its process with others. A sweep, and a test that starts real nodes, each get their own. */
export function kindOf(file: string): 'unit tests' | 'sweeps' | 'process tests' {
  if (SWEEPS.includes(file)) return 'sweeps'
  return file.startsWith('test/') ? 'process tests' : 'unit tests'
}

/** The path or glob by which the gate lists the file. */
export function coreEntryOf(file: string): string | undefined {
  if (file in CORE_JOBS) return file
  if (kindOf(file) !== 'unit tests') return undefined
  return Object.keys(CORE_JOBS).find((entry) => entry.includes('*') && path.matchesGlob(file, entry))
}

/** Whether the test uses no real clock, socket or process. A slow CPU cannot fail such a test, so it runs at low priority. */
export function usesVirtualTime(file: string): boolean {
  return SIMULATED.test(file) && !REAL_TIME.test(readFileSync(path.join(PROJECT_ROOT, file), 'utf8'))
}

function runOf(file: string): TestRun {
  const isSlow = SWEEPS.includes(file) || SLOW_UNIT_TESTS.includes(file)
  if (QUICK_TESTS.includes(file) || (file.startsWith('src/') && !isSlow)) return 'quick'
  return coreEntryOf(file) === undefined ? 'rest' : 'core'
}
