/** The standing proof on simulated nodes. sim/backup/run-proof.ts covers random damage. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BackupWorkload } from '../../../../sim/backup/backup-workload.ts'
import { SharedStore, type Site, statusOf } from '../../../../sim/backup/shared-store.ts'
import { connectScenarioClient } from '../../../../sim/cluster/scenario-client.ts'
import { NO_PROOF, PROOF_OBJECT, provenMsOf, recordFindings, subjectOf } from '../format/proof-record.ts'
import { assessHistory } from './assess-backup-history.ts'
import { readDueObjects } from './read-due-objects.ts'

const KEEP_MS = 10_000

async function start(archives: boolean): Promise<{ shared: SharedStore; site: Site; chunks: string[] }> {
  const shared = new SharedStore()
  const site = await shared.start({ archives, keepMs: KEEP_MS })
  const client = await connectScenarioClient(site.scenario, site.scenario.cluster.nodes[0] ?? assert.fail())
  await client.call(`MSET ${Array.from({ length: 500 }, (_, at) => `key${at} ${Math.sin(at)}`).join(' ')}`)
  const [newest] = (await shared.backups(await shared.backUp(site))).slice(-1)
  const runs = newest?.groups.flatMap((group) => group.runs.map(({ id }) => `runs/${id}`)) ?? []
  return { shared, site, chunks: shared.bucket.names().filter((name) => runs.includes(subjectOf(name))) }
}

test('without further backups, each object is read once or twice in every period', async () => {
  const { shared, site, chunks } = await start(false)
  const reads = new Map(chunks.map((name) => [name, 0]))
  shared.bucket.setFaults(({ operation, name }) => {
    if (operation === 'get' && reads.has(name)) reads.set(name, (reads.get(name) ?? 0) + 1)
    return null
  })
  for (let second = 0; second < 40; second++) {
    await shared.run(site, 1_000)
    assert((statusOf(site).proof?.ageMs ?? Number.NaN) < KEEP_MS)
  }
  for (const [name, count] of reads) assert(count >= 4 && count <= 8, `${name}: ${count} reads in 4 periods`)
})

test('a store that refuses reads makes the proof overdue, and is not taken for damaged', async () => {
  const { shared, site, chunks } = await start(false)
  shared.bucket.setFaults(({ name }) =>
    chunks.includes(name) ? { kind: 'error', error: 'accessDenied' } : null,
  )
  await shared.run(site, KEEP_MS + 1_000)
  const { isOverdue, isDamaged, problem } = statusOf(site).proof ?? assert.fail()
  assert.deepEqual([isOverdue, isDamaged, problem === null], [true, false, false])
  shared.bucket.setFaults(null)
  await shared.run(site, 3_000)
  assert.deepEqual([statusOf(site).proof?.isOverdue, statusOf(site).proof?.problem], [false, null])
})

test('a store that refuses the proof record causes no repeated downloads', async () => {
  const { shared, site, chunks } = await start(false)
  const reads: string[] = []
  shared.bucket.setFaults(({ operation, name }) => {
    if (operation === 'get' && chunks.includes(name)) reads.push(name)
    return operation === 'put' && name === PROOF_OBJECT ? { kind: 'error', error: 'accessDenied' } : null
  })
  await shared.run(site, 2 * KEEP_MS)
  assert.deepEqual(reads.sort(), chunks)
  assert.equal(statusOf(site).proof?.isOverdue, true)
  shared.bucket.setFaults(null)
  await shared.run(site, 3_000)
  assert.deepEqual([statusOf(site).proof?.isOverdue, statusOf(site).proof?.problem], [false, null])
})

test('a reading that outlasts its slice of time continues where it stopped', async () => {
  const workload = new BackupWorkload('slices')
  workload.edit(0, 600)
  const { manifest } = await workload.backup()
  const { store, codec, clock } = workload.world()
  const reads: string[] = []
  workload.bucket.setFaults(({ operation, name }) => {
    if (operation === 'get' && name.startsWith('runs/')) reads.push(name)
    return null
  })
  workload.nowMs += KEEP_MS
  const plan = { clock, dueBeforeMs: workload.nowMs, sliceMs: 0, yieldLoop: async () => {} }
  let [record, slices] = [NO_PROOF, 0]
  for (; provenMsOf(manifest, record, workload.nowMs) < plan.dueBeforeMs; slices++) {
    const findings = await readDueObjects({ store, codec }, { newest: manifest, tail: null }, record, plan)
    record = await recordFindings(store, findings ?? assert.fail('nothing is due'))
    workload.nowMs += 1
  }
  const lists = manifest.groups.flatMap(({ runs }) => runs.map(({ id, list }) => `runs/${id}/${list}`))
  const isChunk = (name: string): boolean => name.startsWith('runs/') && !lists.includes(name)
  assert(slices > 4)
  assert.deepEqual(reads.filter(isChunk).sort(), workload.bucket.names().filter(isChunk))
  assert.equal(
    provenMsOf(manifest, record, workload.nowMs),
    plan.dueBeforeMs,
    'a reading counts from its start',
  )
})

test('a damaged index file is reported, although its backup restores', async () => {
  const workload = new BackupWorkload('index')
  workload.edit(0, 10)
  const { manifest } = await workload.backup()
  const run = { ...(manifest.groups[0]?.runs[0] ?? assert.fail()), id: 'f'.repeat(24) }
  const indexFiles = [{ name: 'graph', sizeBytes: 1, run }]
  const backups = [{ ...manifest, manifest: { ...manifest, indexFiles } }]
  const damage = { object: `runs/${run.id}/${run.list}`, message: 'it is missing', foundMs: 1 }
  const stored = { backups, record: { ...NO_PROOF, damage: [damage] } }
  const found = await assessHistory(workload.world(), stored, manifest.clusterId, workload.nowMs)
  assert.deepEqual([found?.isDamaged, found?.damagedBackups, found?.damage], [false, 0, damage])
})

test('corruption in the body of an archive object is found, and a backup makes the object unnecessary', async () => {
  const { shared, site } = await start(true)
  await shared.write(site)
  const object = shared.bucket.names().findLast((name) => name.startsWith('log/')) ?? assert.fail()
  const value = await shared.write(site)
  shared.bucket.flipBit(object, ((await shared.source.store.head(object))?.sizeBytes ?? 0) - 1, 0)
  const { backup } = statusOf(site).proof ?? assert.fail()
  await shared.run(site, KEEP_MS)
  const proof = statusOf(site).proof ?? assert.fail()
  assert.notEqual(proof.backup, backup)
  assert.equal(proof.isDamaged, false)
  assert.equal(statusOf(site).last?.name, proof.backup)
  assert.equal(await shared.restoredValue(await shared.plan(object.split('/')[1] as string)), value)
})
