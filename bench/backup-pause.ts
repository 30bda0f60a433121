/**
 * The delay that a backup's consistent cut adds to writes. Serial writers cover all groups, and each backup is followed by a
 * period of the same length without one. The slowest write of a backup also includes the cost of its scan.
 *
 *   node bench/backup-pause.ts [--nodes 3] [--groups 4] [--writers 16] [--backups 20]
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { connect } from '../src/index.ts'
import { startCluster } from '../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../tools/number-option.ts'
import { temporaryDirectory } from './application/servers.ts'
import { printRows } from './stores/own-node.ts'

const KEYS = 10_000
const VALUE = 'v'.repeat(100)
/** Lets the cluster spread its leaders. */
const WARM_UP_MS = 10_000

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '3' },
    groups: { type: 'string', default: '4' },
    writers: { type: 'string', default: '16' },
    backups: { type: 'string', default: '20' },
  },
})
const backups = numberOption('--backups', values.backups)
const to = pathToFileURL(temporaryDirectory()).href
const flags = [`--groups=${values.groups}`]
const cluster = await startCluster({ nodes: numberOption('--nodes', values.nodes), flags })
const db = await connect(
  `holdfast://${cluster.nodes.map(({ redis }) => `${redis.host}:${redis.port}`).join()}`,
)

/** The highest latency of the writes that run beside `work`. */
async function slowestWriteMs(work: () => Promise<unknown>): Promise<number> {
  let [slowestMs, isDone] = [0, false]
  const write = async (): Promise<void> => {
    while (!isDone) {
      const beginMs = performance.now()
      await db.keys.set(`key:${Math.floor(Math.random() * KEYS)}`, VALUE)
      slowestMs = Math.max(slowestMs, performance.now() - beginMs)
    }
  }
  const writers = Array.from({ length: numberOption('--writers', values.writers) }, write)
  await work()
  isDone = true
  await Promise.all(writers)
  return slowestMs
}

function describe(timesMs: readonly number[]): string {
  const medianMs = timesMs.toSorted((left, right) => left - right)[timesMs.length >> 1] ?? 0
  return `median ${medianMs.toFixed(0)} ms, maximum ${Math.max(...timesMs).toFixed(0)} ms`
}

const duringMs: number[] = []
const withoutMs: number[] = []
let cuts = 0
await slowestWriteMs(() => sleep(WARM_UP_MS))
for (let round = 0; round < backups; round++) {
  const beginMs = performance.now()
  duringMs.push(
    await slowestWriteMs(async () => {
      if ((await db.backup({ to })).isConsistent) cuts += 1
    }),
  )
  withoutMs.push(await slowestWriteMs(() => sleep(performance.now() - beginMs)))
}
printRows([
  ['slowest write during a backup', '≤ 100 ms', describe(duringMs)],
  ['slowest write without one', '', describe(withoutMs)],
  ['backups with a consistent cut', 'all', `${cuts} of ${backups}`],
])
await db.close()
await cluster.destroy()
