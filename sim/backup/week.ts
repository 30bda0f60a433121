/**
 * The size of a backup location over simulated days of frequent backups. A share of the keys changes each day, and the control group
 * changes with every backup, as it does in a cluster. The run fails if the location ever exceeds three full copies, or if a retained
 * backup does not restore to its own state.
 *
 *   node sim/backup/week.ts [--days 7] [--minutes 5] [--keys 30000] [--daily-share 0.01]
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { parseArgs } from 'node:util'
import { StateHash } from '../../src/base/hash64.ts'
import { createBackup } from '../../src/server/backup/create/create-backup.ts'
import type { StateSource } from '../../src/server/backup/create/write-group.ts'
import { listBackups } from '../../src/server/backup/format/backup-objects.ts'
import { ManifestCache } from '../../src/server/backup/format/manifest-cache.ts'
import { verifyState } from '../../src/server/backup/format/verify-backup.ts'
import { objectsUnder } from '../../src/server/backup/objects/store-prefix.ts'
import { createSimDisk } from '../disk/disk.ts'
import { createSimObjectStore } from '../object-store/object-store.ts'
import { createSimRandom } from '../world/random.ts'
import { SYNC_COMPRESSION } from './sync-compression.ts'

const DAY_MS = 86_400_000
const KEEP_MS = 7 * DAY_MS
const VALUE_BYTES = 1_000
const COPIES_MAX = 3
/** Restoring all retained backups would read the data 2,016 times. */
const RESTORED_BACKUPS = 12

const { values: flags } = parseArgs({
  options: {
    days: { type: 'string', default: '7' },
    minutes: { type: 'string', default: '5' },
    keys: { type: 'string', default: '30000' },
    'daily-share': { type: 'string', default: '0.01' },
  },
})
const random = createSimRandom('week')

/** A group's state, with its hash and the keys that changed since the last backup. */
class Group {
  readonly #id: number
  readonly #records = new Map<string, string>()
  readonly #hash = new StateHash()
  readonly #changed = new Set<string>()

  constructor(id: number) {
    this.#id = id
  }

  /** New keys must ascend. The value is random, so it does not compress. */
  write(number: number, bytes: number): void {
    const key = `key:${String(number).padStart(8, '0')}`
    const value = Buffer.from(
      Uint32Array.from({ length: bytes / 4 }, () => random.u32()).buffer,
    ).latin1Slice()
    const old = this.#records.get(key)
    if (old !== undefined) this.#hash.subtract(0, key, old)
    this.#hash.add(0, key, value)
    this.#records.set(key, value)
    this.#changed.add(key)
  }

  freeze(): StateSource {
    const records = this.#records
    const changed = [...this.#changed].sort()
    this.#changed.clear()
    async function* pageOf(keys: Iterable<string>): AsyncGenerator<{ key: string; value: string }[]> {
      yield Array.from(keys, (key) => ({ key, value: records.get(key) as string }))
    }
    return {
      group: this.#id,
      applied: ' '.repeat(100),
      digest: this.#hash.digest(),
      partitionOf: () => 0,
      pages: () => pageOf(records.keys()),
      changesSince: async () => pageOf(changed),
    }
  }
}

const [keys, intervalMs] = [Number(flags.keys), Number(flags.minutes) * 60_000]
const [control, data] = [new Group(0), new Group(1)]
for (let number = 0; number < 20; number++) control.write(number, 500)
for (let number = 0; number < keys; number++) data.write(number, VALUE_BYTES)

let nowMs = Date.UTC(2026, 0, 1)
const clock = {
  wallMs: () => nowMs,
  monotonicMs: () => nowMs,
  setTimer: () => assert.fail('this run uses no timers'),
  endOfTurn: queueMicrotask,
}
const bucket = createSimObjectStore({ clock })
const world = {
  store: bucket.connect(),
  disk: createSimDisk({ random: random.fork('disk') }).disk(),
  codec: { compression: SYNC_COMPRESSION, key: null },
  manifests: new ManifestCache(),
  clock,
  random,
}

async function storedBytes(): Promise<number> {
  let bytes = 0
  for await (const { sizeBytes } of objectsUnder(world.store, '')) bytes += sizeBytes
  return bytes
}

const totals = { fullBackups: 0, longestChain: 0, mostCopies: 0 }
let [copyBytes, owedWrites] = [0, 0]
for (let elapsedMs = 0; elapsedMs <= Number(flags.days) * DAY_MS; elapsedMs += intervalMs) {
  const callsBefore = bucket.calls
  const { manifest, problem } = await createBackup(world, {
    ...{ holder: 'n1', clusterId: 'cluster', nodeId: 'n1', version: '0', isFull: false },
    verifies: 'new',
    keepMs: KEEP_MS,
    freeze: async () => ({ sources: [control.freeze(), data.freeze()] }),
    assertSound: async () => undefined,
    yieldLoop: async () => undefined,
    onProgress: () => undefined,
  })
  assert.equal(problem, null)
  const requests = bucket.calls - callsBefore
  const bytes = await storedBytes()
  copyBytes ||= bytes
  totals.fullBackups += Number(manifest.fullMs === manifest.madeMs)
  totals.longestChain = Math.max(totals.longestChain, ...manifest.groups.map(({ runs }) => runs.length))
  totals.mostCopies = Math.max(totals.mostCopies, bytes / copyBytes)
  if (elapsedMs % DAY_MS === 0)
    process.stdout.write(
      `day ${elapsedMs / DAY_MS}: ${(bytes / copyBytes).toFixed(2)} copies; the last backup made ${requests} requests\n`,
    )
  nowMs += intervalMs
  control.write(0, 500)
  owedWrites += (keys * Number(flags['daily-share']) * intervalMs) / DAY_MS
  for (; owedWrites >= 1; owedWrites--) data.write(random.below(keys), VALUE_BYTES)
}
const backups = await listBackups(world.store)
for (let count = 0; count < RESTORED_BACKUPS; count++) {
  const manifest = random.pick(backups).manifest ?? assert.fail('a manifest is corrupt')
  for (const group of manifest.groups) await verifyState(world, manifest, group, () => 0)
}
const { fullBackups, longestChain, mostCopies } = totals
process.stdout.write(
  `${backups.length} backups retained, ${fullBackups} full ones taken, at most ${longestChain} runs in a chain, ` +
    `at most ${mostCopies.toFixed(2)} copies stored\n`,
)
assert(mostCopies <= COPIES_MAX)
