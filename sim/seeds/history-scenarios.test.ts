/** Copies, rollbacks and restores that share one backup location, and archives that lose objects. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { toStorageError } from '../../src/base/errors/errors.ts'
import { Archive } from '../../src/server/backup/format/archive.ts'
import { archiveObject } from '../../src/server/backup/format/archive-object.ts'
import { listPeriods } from '../../src/server/backup/restore/restorable-periods.ts'
import { RestoredState } from '../../src/server/backup/restore/restored-state.ts'
import { Standby } from '../../src/server/backup/restore/standby.ts'
import { SharedStore, type Site, statusOf } from '../backup/shared-store.ts'
import { createMemoryEngineStore } from '../disk/memory-engine.ts'
import { createSimClock } from '../world/clock.ts'
import { createSimRandom } from '../world/random.ts'

const SEEDS = Number(process.env['HISTORY_SEEDS'] ?? 3)
const FIRST_SEED = Number(process.env['HISTORY_FIRST_SEED'] ?? 1)

const COPIES = [
  { name: 'a file copy of an idle node', nodes: 1, archives: true, isClone: false },
  { name: 'a file copy without an archive', nodes: 1, archives: false, isClone: false },
  { name: 'a volume clone without an archive', nodes: 1, archives: false, isClone: true },
  { name: 'a volume clone of three nodes', nodes: 3, archives: true, isClone: true },
]

for (const { name, nodes, archives, isClone } of COPIES)
  test(`${name} neither continues nor expires the original's history`, async () => {
    const store = new SharedStore()
    const original = await store.start({ nodes, archives })
    const id = await store.backUp(original)
    await store.write(original)
    await store.backUp(original)
    const disks = await store.restart(original)
    if (isClone) await (archives ? store.write(original) : store.backUp(original))
    const before = await store.backups(id)
    const copy = await store.start({
      disks,
      archives,
      keepMs: 1,
      ...(isClone && { fileId: original.fileId }),
    })
    const copied = await store.write(copy)
    const copyId = await store.backUp(copy)
    assert.equal(statusOf(copy).history?.parent?.id, id)
    await store.restart(copy)
    assert.equal(await store.backUp(copy), copyId)
    assert.deepEqual(await store.backups(id), before)
    assert.equal(await store.restoredValue(await store.plan(id)), original.states.at(-1)?.value)
    assert.equal(await store.restoredValue(await store.plan(copyId)), copied)
    assert.equal(await store.backUp(original), id)
  })

for (const isCopy of [true, false])
  test(
    isCopy
      ? 'an up-to-date file copy of a stopped cluster branches'
      : 'a cluster keeps its history when one directory moves',
    async () => {
      const store = new SharedStore()
      const original = await store.start({ nodes: 3 })
      const value = await store.write(original)
      const id = await store.backUp(original)
      const disks = original.scenario.cluster.nodes.map((node) => node.copyDisk())
      const next = await store.start(
        isCopy ? { disks } : { disks, fileId: original.fileId, movesFirst: true },
      )
      const nextValue = await store.write(next)
      assert.equal((await store.backUp(next)) !== id, isCopy)
      assert.equal(await store.restoredValue(await store.plan(id)), isCopy ? value : nextValue)
    },
  )

test('scheduled backups continue while the archive of the parent is unreadable', async () => {
  const store = new SharedStore()
  const id = await store.backUp(await store.start())
  const restored = await store.start({ plan: await store.plan(id), intervalMs: 5_000 })
  const restoredId = await store.backUp(restored)
  store.bucket.setFaults(({ name }) => (name.includes(id) ? { kind: 'error', error: 'accessDenied' } : null))
  const count = (await store.backups(restoredId)).length
  await store.run(restored, 30_000)
  assert((await store.backups(restoredId)).length >= count + 2)
})

for (const isRunning of [false, true])
  test(
    isRunning
      ? 'an idle original shows that it is running, so its copy alerts and expires nothing'
      : 'a copy expires the old backups of its stopped original, but keeps its final state',
    async () => {
      const store = new SharedStore()
      const original = await store.start({ keepMs: 90_000 })
      const id = await store.backUp(original)
      await store.write(original)
      await store.backUp(original)
      const finalValue = await store.write(original)
      await store.run(original, 11_000)
      const backups = await store.backups(id)
      const disks = original.scenario.cluster.nodes.map((node) => node.copyDisk())
      const copy = await store.start({ disks, keepMs: 1 })
      const value = await store.write(copy)
      const copyId = await store.backUp(copy)
      assert.deepEqual(await store.backups(id), backups)
      await store.run(isRunning ? original : copy, 91_000)
      const counts = async (): Promise<number[]> => [
        (await store.backups(id)).length,
        store.bucket.names().filter((name) => name.includes(id)).length,
      ]
      const before = await counts()
      await store.backUp(copy)
      assert.deepEqual(statusOf(copy).rivalHistories, isRunning ? [id] : undefined)
      for (const [at, count] of (await counts()).entries())
        assert.equal(count < (before[at] as number), !isRunning)
      assert.equal(await store.restoredValue(await store.plan(id)), finalValue)
      assert.equal(await store.restoredValue(await store.plan(copyId)), value)
      if (!isRunning) return
      assert.deepEqual(statusOf(original).rivalHistories, [copyId])
      for (const { name } of await store.backups(copyId)) store.bucket.lose(`backups/${name}`)
      await store.run(original, 71_000)
      assert.equal(statusOf(original).rivalHistories, undefined)
    },
  )

test('a restart with a shorter retention period expires the earlier backups and archive', async () => {
  const store = new SharedStore()
  const before = await store.start({ site: 'host' })
  await store.write(before)
  const id = await store.backUp(before)
  for (let count = 0; count < 3; count++) await store.write(before).then(() => store.backUp(before))
  const disks = before.scenario.cluster.nodes.map((node) => node.copyDisk())
  const after = await store.start({ disks, site: 'host', fileId: before.fileId, keepMs: 1 })
  assert.equal(await store.backUp(after), id)
  assert((await store.backups(id)).length <= 2)
  assert(!store.bucket.names().includes(archiveObject(id, 1)))
})

test('of two indistinguishable volume clones, the second to write begins a new history', async () => {
  const store = new SharedStore()
  const first = await store.start()
  const id = await store.backUp(first)
  const disks = first.scenario.cluster.nodes.map((node) => node.copyDisk())
  const second = await store.start({ disks, fileId: first.fileId })
  const values = [await store.write(second), await store.write(first)]
  await store.run(first, 2_000)
  for (const [at, history] of [id, statusOf(first).history?.id ?? ''].entries())
    assert.equal(await store.restoredValue(await store.plan(history)), values[at])
})

for (const { nodes, archives } of [
  { nodes: 1, archives: true },
  { nodes: 1, archives: false },
  { nodes: 3, archives: true },
])
  test(`an up-to-date clone expires nothing, and its idle original branches (nodes: ${nodes}, archive: ${archives})`, async () => {
    const store = new SharedStore()
    const original = await store.start({ nodes, archives })
    const id = await store.backUp(original)
    const early = await store.write(original)
    if (!archives) await store.backUp(original)
    const { reachedMs } = await store.plan(id)
    const value = await store.write(original)
    await store.backUp(original)
    await store.run(original, 11_000)
    const before = store.bucket.names()
    const disks = original.scenario.cluster.nodes.map((node) => node.copyDisk())
    const clone = await store.start({ disks, archives, keepMs: 1, fileId: original.fileId })
    for (let count = 0; count < 3; count++) {
      await store.write(clone)
      assert.equal(await store.backUp(clone), id)
    }
    for (const name of before) assert(store.bucket.names().includes(name), `${name} was deleted`)
    assert.equal(await store.restoredValue(await store.plan(id, reachedMs)), early)
    await store.run(original, 71_000)
    const [history] = original.scenario.cluster.nodes.flatMap(
      (node) => node.running?.status().backup?.history ?? [],
    )
    assert.match(history?.parent?.reason ?? '', /another cluster/)
    assert.equal(await store.restoredValue(await store.plan(history?.id ?? '')), value)
  })

test('an idle original branches when a clone extends its archive', async () => {
  const store = new SharedStore()
  const original = await store.start()
  const id = await store.backUp(original)
  await store.run(original, 11_000)
  const disks = original.scenario.cluster.nodes.map((node) => node.copyDisk())
  await store.write(await store.start({ disks, fileId: original.fileId }))
  await store.run(original, 61_000)
  assert.equal(statusOf(original).history?.parent?.id, id)
})

test('a rolled-back data directory begins a new history, and both can be restored', async () => {
  const store = new SharedStore()
  const site = await store.start()
  const id = await store.backUp(site)
  const disks = await store.restart(site)
  const lost = await store.write(site)
  await store.restart(site, disks)
  const kept = await store.write(site)
  assert.match(statusOf(site).history?.parent?.reason ?? '', /copied or rolled back/)
  assert.equal(await store.restoredValue(await store.plan(id)), lost)
  assert.equal(await store.restoredValue(await store.plan(statusOf(site).history?.id ?? '')), kept)
})

const DAMAGES = ['missing', 'cut in its header', 'cut in its body'] as const

async function damage(
  { source: { store } }: SharedStore,
  name: string,
  how: (typeof DAMAGES)[number],
): Promise<void> {
  if (how === 'missing') await store.delete([name])
  else await store.put(name, (await store.get(name)).subarray(0, how === 'cut in its body' ? -1 : 20))
}

for (const how of DAMAGES)
  test(`history, a standby and the archiver notice an archive object that is ${how}`, async () => {
    const store = new SharedStore()
    const site = await store.start()
    const id = await store.backUp(site)
    const archive = new Archive(store.source, id)
    const world = {
      engines: createMemoryEngineStore(),
      clock: createSimClock(site.scenario.cluster.scheduler),
    }
    const standby = new Standby(store.source, id, new RestoredState(world, store.source, () => undefined))
    const poll = async (): Promise<string | null> => {
      let problem: string | null = null
      for (let count = 0; count < 10; count++)
        problem = await site.scenario.settle(
          'a poll',
          standby.catchUp().then(
            () => null,
            (error) => toStorageError(error).name,
          ),
        )
      return problem
    }
    assert.equal(await poll(), null)
    const intact = await store.write(site)
    const hole = ((await archive.bounds())?.last ?? 0) + 1
    await store.write(site)
    const latest = await store.write(site)
    await damage(store, archiveObject(id, hole), how)

    assert.deepEqual(await archive.findDamaged((await archive.bounds()) ?? assert.fail()), [hole])
    const period = (await listPeriods(archive, await store.backups(id), [hole])).at(-1)
    assert.equal(await store.restoredValue(await store.plan(id, period?.untilMs)), intact)
    assert.equal(await poll(), 'backupDamaged')
    assert.equal(standby.reachedMs, (await archive.header(hole - 1)).timeMs)

    await store.run(site, 61_000)
    assert.equal(statusOf(site).archive?.gap?.reason, `archive object ${hole} is missing or corrupt`)
    assert.equal(await store.restoredValue(await store.plan(id)), latest)
    assert.equal(await poll(), null)

    // A newer backup in the same chain also gets the standby past the damage.
    const next = ((await archive.bounds())?.last ?? 0) + 1
    await store.write(site)
    await store.backUp(site)
    await store.write(site)
    await damage(store, archiveObject(id, next), how)
    assert.equal(await poll(), null)
    assert.equal(standby.reachedMs, (await store.plan(id)).reachedMs)
  })

test('the archiver replaces a backup that the store has lost', async () => {
  const store = new SharedStore()
  const site = await store.start()
  const id = await store.backUp(site)
  const value = await store.write(site)
  for (const { name } of await store.backups(id)) store.bucket.lose(`backups/${name}`)
  await store.run(site, 62_000)
  assert.equal(await store.restoredValue(await store.plan(id)), value)
})

/** The restored value must be one that the site had, no earlier than the time reached and no later than `atMs`. */
async function checkRestore(store: SharedStore, id: string, { states }: Site, atMs: number): Promise<void> {
  const plan = await store.plan(id, atMs)
  const value = await store.restoredValue(plan)
  const acknowledged = (untilMs: number): number => states.findLastIndex(({ timeMs }) => timeMs < untilMs)
  // One more write may have been in flight.
  const allowed = states.slice(acknowledged(plan.reachedMs), acknowledged(atMs) + 2)
  assert(
    allowed.some((state) => state.value === value),
    `restored ${value}; allowed: ${JSON.stringify(allowed)}`,
  )
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++)
  test(`seed ${seed}: every restore equals a state of the chosen history, or names the damaged object`, async () => {
    const random = createSimRandom(`histories-${seed}`)
    const store = new SharedStore()
    const sites = new Map<string, Site>()
    const add = async (site: Site): Promise<void> => {
      const id = await store.backUp(site)
      assert(!sites.has(id), 'two clusters write one history')
      sites.set(id, site)
    }
    await add(await store.start())
    for (let step = 1; step <= 20; step++) {
      const [id, site] = random.pick([...sites])
      const keepMs = random.pick([1, 3_600_000])
      await store.write(site)
      if (random.chance(0.2)) assert.equal(await store.backUp(site), id)
      if (step % 6 !== 0) continue
      const kind = random.pick(['copy', 'clone', 'restore'])
      const origin =
        kind === 'restore' ? { plan: await store.plan(id) } : { disks: await store.restart(site) }
      await add(await store.start({ ...origin, keepMs, ...(kind === 'clone' && { fileId: site.fileId }) }))
    }
    for (const [id, site] of sites)
      assert.equal(await store.restoredValue(await store.plan(id)), site.states.at(-1)?.value)
    const lost = store.bucket.names().filter((name) => name.startsWith('log/') && random.chance(0.15))
    for (const name of lost) await damage(store, name, random.pick(DAMAGES))
    for (const [id, site] of sites) {
      const archive = new Archive(store.source, id)
      const bounds = await archive.bounds()
      const damaged = bounds === null ? [] : await archive.findDamaged(bounds)
      for (const { fromMs, untilMs } of await listPeriods(archive, await store.backups(id), damaged))
        for (const atMs of [fromMs + Math.floor(random.next() * (untilMs - fromMs)), untilMs])
          await checkRestore(store, id, site, atMs)
      await checkRestore(store, id, site, Number.POSITIVE_INFINITY).catch((error: unknown) => {
        if (!lost.some((name) => name === toStorageError(error).context['object'])) throw error
      })
    }
  })
