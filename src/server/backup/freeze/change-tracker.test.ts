import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../../sim/disk/disk.ts'
import { SILENT_LOGGER } from '../../../../sim/log/log-workload.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { makeGroupId } from '../../../base/ids.ts'
import { createNodeClock } from '../../../env-node/node-clock.ts'
import { type AppliedRecord, encodeApplied } from '../../../replica/state/engine-records.ts'
import { WriteWatchers } from '../../../replica/state/write-watchers.ts'
import { ChangeTracker } from './change-tracker.ts'

/** Gives the tracker 8 KiB, which is about 110 short keys. */
const MEMORY_LIMIT_BYTES = 2 ** 20
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

function appliedAt(index: number): string {
  const fields = { commandsAhead: 0, timeMs: 0, machineVersion: 1, membership: new Uint8Array(), scope: '' }
  return encodeApplied({
    ...fields,
    position: { index, term: 1 },
    epochs: { data: 0, meta: 0 },
  } as AppliedRecord)
}

function createNode(disk = createSimDisk({ random: createSimRandom(1) })) {
  const world = { disk: disk.disk(), clock: createNodeClock(), logger: SILENT_LOGGER }
  const tracker = new ChangeTracker(world, { memoryLimitBytes: MEMORY_LIMIT_BYTES, backupIntervalMs: 1 })
  return { disk, tracker }
}

function replicaOf(tracker: ChangeTracker, group = 1) {
  const watchers = new WriteWatchers()
  const store = { watch: watchers.add.bind(watchers) }
  let [index, savedIndex] = [0, 0]
  const write = (key: string, clearsData = false): void => {
    index += 1
    watchers.notify([{ partition: 0, key, value: '' }], clearsData, false)
  }
  const unused = (): never => assert.fail('the tracker scans no state')
  /** Returns the keys that a backup reads, or undefined if it must scan. */
  const backUp = async ({
    during = (): void => {},
    fails = false,
    since = savedIndex,
    records = 1e6,
  } = {}) => {
    const frozenIndex = index
    const state = await tracker.freeze(makeGroupId(group), store, async () => {
      during()
      const read = async (keys: readonly string[]) => keys.slice(0, 100).map(() => null)
      const close = async (): Promise<void> => {}
      return { encoded: appliedAt(frozenIndex), digest: '', pages: unused, read, assertSound: unused, close }
    })
    try {
      const pages = (await state.changesSince?.(appliedAt(since), records)) ?? null
      const keys: string[] = []
      for await (const page of pages ?? []) keys.push(...page.map(({ key }) => key))
      if (!fails) {
        await state.commit?.(records)
        savedIndex = frozenIndex
      }
      return pages === null ? undefined : keys
    } finally {
      await state.close()
    }
  }
  /** Lets the disk work after every few keys. */
  const writeAll = async (keys: readonly string[]): Promise<void> => {
    for (const [at, key] of keys.entries()) {
      write(key)
      if (at % 500 === 0) await turn()
    }
  }
  return { watchers, write, writeAll, backUp }
}

const numbered = (count: number): string[] => Array.from({ length: count }, (_, at) => `k${at}`)

test('a write during a freeze counts for both intervals, and a failed freeze loses nothing', async () => {
  const { write, backUp } = replicaOf(createNode().tracker)
  assert.equal(await backUp(), undefined)
  write('a')
  await assert.rejects(backUp({ during: () => assert.fail('no leader') }), /no leader/)
  assert.deepEqual(await backUp({ during: () => write('b') }), ['a', 'b'])
  assert.deepEqual(await backUp(), ['b'])
})

test('a backup that fails leaves its changes to the next one', async () => {
  const { write, backUp } = replicaOf(createNode().tracker)
  await backUp()
  for (const key of ['b', 'a']) {
    write(key)
    await backUp({ fails: true })
  }
  write('c')
  assert.deepEqual(await backUp(), ['a', 'b', 'c'])
  assert.deepEqual(await backUp(), [])
})

test("the changes cover another node's backup of a later state, but of no earlier one", async () => {
  const { write, backUp } = replicaOf(createNode().tracker)
  write('a')
  await backUp()
  write('b')
  write('c')
  assert.equal(await backUp({ since: 0, fails: true }), undefined)
  assert.equal(await backUp({ since: 4, fails: true }), undefined)
  assert.deepEqual(await backUp({ since: 2 }), ['b', 'c'])
})

test('changes are unknown for one interval after a flush, a snapshot or a new replica', async () => {
  const { tracker } = createNode()
  const { watchers, write, backUp } = replicaOf(tracker)
  await backUp()
  for (const lose of [() => write('k', true), () => watchers.notifyInstalled()]) {
    lose()
    assert.equal(await backUp(), undefined)
    write('a')
    assert.deepEqual(await backUp(), ['a'])
  }
  assert.equal(await replicaOf(tracker).backUp(), undefined)
})

test('keys beyond the memory budget spill to a few files, which the backup removes', async () => {
  const { disk, tracker } = createNode()
  const random = createSimRandom('spills')
  const replicas = [replicaOf(tracker, 1), replicaOf(tracker, 2)]
  for (const { backUp } of replicas) await backUp()
  const written = replicas.map(() => Array.from({ length: 10_000 }, () => `k${random.below(8_000)}`))
  written[0]?.push('long'.repeat(2_000))
  for (const half of [0, 1]) {
    const part = (at: number) => (written[at] as string[]).filter((_, position) => position % 2 === half)
    await Promise.all(replicas.map(({ writeAll }, at) => writeAll(part(at))))
    await replicas[0]?.backUp({ fails: true })
    await replicas[1]?.backUp({ fails: true })
  }
  await turn()
  assert(disk.paths().length > 0 && disk.paths().length < 40, `${disk.paths().length} files`)
  for (const [at, { backUp }] of replicas.entries())
    assert.deepEqual(await backUp(), [...new Set(written[at])].sort())
  await tracker.stop()
  assert.deepEqual(disk.paths(), [])
})

test('the tracking ends, and leaves no file, if the disk fails, stalls, or more keys change than the state has', async () => {
  for (const cause of ['error', 'stall', 'too many']) {
    const { disk, tracker } = createNode()
    const { write, writeAll, backUp } = replicaOf(tracker)
    await backUp({ records: cause === 'too many' ? 500 : 1e6 })
    if (cause === 'error')
      disk.setFaults(({ operation }) => (operation === 'write' ? { kind: 'error', errno: 'ENOSPC' } : null))
    if (cause === 'stall') for (const key of numbered(5_000)) write(key)
    else await writeAll(numbered(5_000))
    assert.equal(await backUp(), undefined, cause)
    write('a')
    assert.deepEqual(await backUp(), ['a'])
    await tracker.stop()
    assert.deepEqual(disk.paths(), [], cause)
  }
})

test('a restart removes the files of the previous process', async () => {
  const { disk, tracker } = createNode()
  const { writeAll, backUp } = replicaOf(tracker)
  await backUp()
  await writeAll(numbered(600))
  await turn()
  assert.notDeepEqual(disk.paths(), [])
  disk.kill()
  await createNode(disk).tracker.stop()
  assert.deepEqual(disk.paths(), [])
})
