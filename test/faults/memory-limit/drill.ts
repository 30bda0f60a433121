/**
 * Three nodes of 512 MiB hold more keys, rows and jobs than fit in memory. Under load they go through a join, a pause, a slot move
 * and a backup, which is then restored under the same limit. No node may exit, and no acknowledged write may be lost.
 *
 *     node test/faults/memory-limit/drill.ts [--minutes 10] [--data-mib N] [--burst-mib N] [--archive] [--verbose]
 *
 * The pause, the move and the backup repeat until `--minutes` have passed, and run at least once. The data defaults to 80 MiB per
 * minute, between 48 and 800 MiB. `--archive` adds continuous backup, and `--verbose` prints the logs of the nodes.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { MAIN } from '../../support/cli-main.ts'
import { CAN_LIMIT_MEMORY } from '../../support/memory-cgroup.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'
import { MixedWorkload, type Versions } from './mixed-workload.ts'

const LIMIT_MIB = 512
const WRITERS_PER_NODE = 2

const { values: flags } = parseArgs({
  options: {
    minutes: { type: 'string', default: '10' },
    'data-mib': { type: 'string' },
    'burst-mib': { type: 'string' },
    verbose: { type: 'boolean', default: false },
    archive: { type: 'boolean', default: false },
  },
})
const minutes = Number(flags.minutes)
const dataBytes = Number(flags['data-mib'] ?? Math.min(Math.max(80 * minutes, 48), 800)) * MIB
assert(minutes >= 0 && dataBytes > 0, '--minutes and --data-mib take numbers')
const BURST_BYTES = Number(flags['burst-mib'] ?? dataBytes / MIB / 8) * MIB
/** The status by which Automake's test harness, and .ci/run, recognise a skip. */
const EXIT_SKIPPED = 77
if (!CAN_LIMIT_MEMORY) {
  console.log('SKIPPED: the drill needs root and the cgroup memory controller')
  process.exit(EXIT_SKIPPED)
}

const root = await mkdtemp(join(tmpdir(), 'holdfast-drill-'))
const backups = join(root, 'backups')
const workload = new MixedWorkload(dataBytes)
const cluster = new LimitedCluster(join(root, 'original'), 3, LIMIT_MIB, [
  ...['--groups', '2'],
  ...(flags.archive ? ['--backup-to', backups, '--archive-interval', '5s'] : []),
])
const restored = new LimitedCluster(join(root, 'restored'), 1, LIMIT_MIB)

/** Runs a command on the data directory of the first node. */
async function holdfast(
  on: LimitedCluster,
  words: string[],
  launcher: readonly string[] = [],
): Promise<void> {
  const [program, ...rest] = [
    ...launcher,
    process.execPath,
    MAIN,
    ...words,
    '--data-dir',
    on.node().directory,
  ]
  await promisify(execFile)(program, rest)
}

const printedLines = new Set<string>()

function printLogs({ nodes }: LimitedCluster): void {
  for (const line of nodes.flatMap(({ log }) => log.split('\n'))) {
    if (!printedLines.has(line)) console.log(line)
    printedLines.add(line)
  }
}

async function phase(name: string, on: LimitedCluster, run: () => Promise<unknown>): Promise<void> {
  const [startMs, startBytes] = [performance.now(), workload.writtenBytes]
  let peaks = on.cgroups.map(() => 0)
  const sampler = setInterval(() => {
    if (flags.verbose) printLogs(on)
    peaks = on.cgroups.map((cgroup, at) =>
      Math.max(peaks[at] ?? 0, Math.round(cgroup.anonymousBytes() / MIB)),
    )
  }, 100)
  try {
    await on.survive(run())
  } finally {
    clearInterval(sampler)
    console.log(
      `${name}: ${Math.round((performance.now() - startMs) / 1_000)} s, ` +
        `${Math.round((workload.writtenBytes - startBytes) / MIB)} MiB written, peaks of ${peaks.join(', ')} MiB, ` +
        `retries so far ${JSON.stringify(workload.retries)}`,
    )
  }
}

/**
 * Runs a phase while clients write through the given nodes. They write as fast as they can for `burstBytes`, and then only small
 * values: a replica cannot catch up with writes that saturate the cluster.
 */
function underLoad(
  name: string,
  gateways: readonly number[],
  run: () => Promise<unknown>,
  burstBytes = BURST_BYTES,
): Promise<void> {
  workload.burstEndBytes = workload.writtenBytes + burstBytes
  let isDone = false
  const write = async (gateway: number): Promise<void> => {
    await using db = await cluster.connect(gateway)
    await Promise.all(Array.from({ length: WRITERS_PER_NODE }, () => workload.run(db, () => isDone)))
  }
  const finish = (): void => {
    isDone = true
  }
  return phase(name, cluster, () => Promise.all([run().finally(finish), ...gateways.map(write)]))
}

/** Returns the writes that the round's backup must contain. */
async function runRound(round: number): Promise<Versions> {
  const paused = cluster.node(round + 2)
  // Write more than the log retains, so that the node needs a Raft snapshot.
  const missedBytes = 0.3 * dataBytes
  const resumeBytes = workload.writtenBytes + missedBytes
  await underLoad(
    `pause ${paused.id}`,
    [round, round + 1],
    async () => {
      paused.signal('SIGSTOP')
      await cluster.until('the writes are done', async () => workload.writtenBytes >= resumeBytes)
      paused.signal('SIGCONT')
      await cluster.catchUp(round + 2)
    },
    missedBytes + BURST_BYTES,
  )
  await underLoad('slot move', [round + 1, round + 2], () =>
    holdfast(cluster, ['cluster', 'move', '0-16383', String(1 + (round % 2)), '--force', '--wait']),
  )
  const acknowledged = new Map(workload.versions)
  await underLoad('backup', [round, round + 2], () =>
    holdfast(cluster, ['backup', 'create', '--to', backups]),
  )
  return acknowledged
}

async function verify(on: LimitedCluster, gateway: number, acknowledged: Versions): Promise<void> {
  await using db = await on.connect(gateway)
  await workload.verify(db, acknowledged)
}

try {
  await mkdir(backups)
  await cluster.start(2)
  await underLoad(
    'fill',
    [0, 1],
    () =>
      cluster.until('all items are written', async () => workload.versions.size === workload.items.length),
    Number.POSITIVE_INFINITY,
  )
  await underLoad('join', [0, 1], () => cluster.start(3))
  let inBackup = await runRound(0)
  for (let round = 1; performance.now() < minutes * 60_000; round++) inBackup = await runRound(round)
  // Restore first: verification consumes the jobs, which the archive would record.
  await phase('restore', restored, async () => {
    await holdfast(restored, ['backup', 'restore', '--from', backups], restored.cgroups[0]?.launcher)
    await restored.start()
  })
  await phase('verify the restored node', restored, () => verify(restored, 0, inBackup))
  await phase('verify the cluster', cluster, () => verify(cluster, 2, workload.versions))
  console.log(`ok: no node exited, and ${workload.items.length} items of ${dataBytes / MIB} MiB are intact`)
} finally {
  await cluster.close()
  await restored.close()
  await rm(root, { recursive: true, force: true })
}
