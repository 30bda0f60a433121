/** Backups that merge runs, continue another node's chain, or find their base damaged. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, test } from 'node:test'
import { BackupWorkload } from '../../../../sim/backup/backup-workload.ts'
import { listBackups } from '../format/backup-objects.ts'
import { countToMerge } from '../format/chain-rules.ts'
import type { Manifest } from '../format/manifest.ts'
import {
  damageByBackup,
  PROOF_OBJECT,
  provenMsOf,
  readProof,
  recordFindings,
} from '../format/proof-record.ts'
import { BackupKey } from '../objects/backup-key.ts'
import type { BackupOutcome } from './create-backup.ts'

const KEY = BackupKey.parse('5a'.repeat(32))
const HOUR_MS = 3_600_000

const isFull = ({ manifest }: BackupOutcome): boolean => manifest.fullMs === manifest.madeMs
const runsOf = ({ groups }: Manifest) => groups.flatMap(({ runs }) => runs)

function objectsOf(workload: BackupWorkload, manifest: Manifest): readonly string[] {
  const ids = runsOf(manifest).map(({ id }) => id)
  return workload.bucket.names().filter((name) => ids.includes(name.split('/')[1] ?? ''))
}

/** Takes small backups until the next one will merge. */
async function untilMergeIsDue(seed: string): Promise<{ workload: BackupWorkload; manifest: Manifest }> {
  const workload = new BackupWorkload(seed)
  workload.edit(0, 150)
  for (;;) {
    const { manifest } = await workload.backup()
    workload.edit(0.01, 1)
    if (manifest.groups.some(({ runs }) => countToMerge(runs) > 0)) return { workload, manifest }
  }
}

describe('merges', () => {
  test('keep one chain for 60 backups, and each backup restores its own state', async () => {
    const workload = new BackupWorkload('merges', KEY)
    workload.edit(0, 600)
    for (let round = 0; round < 60; round++) {
      const outcome = await workload.backup()
      assert.equal(isFull(outcome), round === 0)
      workload.edit(0.002, 1)
    }
    assert.equal((await workload.assertAllIntact()).length, 60)
    assert.deepEqual(await workload.garbage(), [])
  })

  test('leave every backup intact after a crash', async () => {
    const calls = await (await untilMergeIsDue('crash')).workload.countCalls()
    for (let at = 1; at <= calls; at += 3) {
      const { workload, manifest: before } = await untilMergeIsDue('crash')
      assert.equal(
        await workload.backupAndCrash({ at, takesEffect: at % 2 === 0, losesPower: at % 4 < 2 }),
        false,
      )
      // A power loss may take the key files, and a backup without them postpones the merge.
      await workload.backup()
      const next = await workload.backup()
      assert.deepEqual([isFull(next), next.problem], [false, null])
      assert.equal(next.manifest.fullMs, before.fullMs)
      assert(runsOf(before).some(({ id }) => !runsOf(next.manifest).some((run) => run.id === id)))
      await workload.assertAllIntact()
      assert.deepEqual(await workload.garbage(), [])
    }
  })

  test('that cannot read the store are left out, and those that read corruption make the backup full', async () => {
    const { workload, manifest } = await untilMergeIsDue('unreadable')
    const [newest] = manifest.groups.flatMap(({ runs }) => (countToMerge(runs) > 0 ? runs.slice(-1) : []))
    const list = `runs/${newest?.id}/${newest?.list}`
    workload.bucket.setFaults(({ operation, name }) =>
      operation === 'get' && name === list ? { kind: 'error', error: 'accessDenied' } : null,
    )
    const skipped = await workload.backup()
    assert.deepEqual([isFull(skipped), skipped.problem?.name], [false, 'accessDenied'])
    workload.bucket.setFaults(null)
    await workload.assertAllIntact()
    workload.bucket.flipBit(list, 12, 0)
    let outcome: BackupOutcome
    do {
      workload.edit(0.01, 1)
      outcome = await workload.backup()
    } while (!isFull(outcome))
    assert.deepEqual(
      outcome.damage.map(({ object }) => object),
      [list],
    )
    await workload.assertHolds(outcome.manifest)
  })
})

describe('a node without the key files of the newest backup', () => {
  test('uploads only the changes', async () => {
    const workload = new BackupWorkload('takeover', KEY)
    workload.edit(0, 300)
    const { writtenBytes: fullBytes } = await workload.backup()
    workload.edit(0.02, 2)
    await workload.backup()
    await workload.disk.disk().removeDirectory('backup')
    workload.edit(0.02, 2)
    const next = await workload.backup({ holder: 'another' })
    assert(!isFull(next) && next.writtenBytes < fullBytes / 10, `${next.writtenBytes} of ${fullBytes} bytes`)
    await workload.assertAllIntact()
  })

  test('downloads only the runs that its own key files lack', async () => {
    const workload = new BackupWorkload('return')
    workload.edit(0, 300)
    const full = objectsOf(workload, (await workload.backup()).manifest)
    for (let round = 0; round < 3; round++) {
      workload.edit(0.02, 2)
      await workload.backup({ keepsKeyFiles: true })
    }
    workload.edit(0.02, 2)
    workload.bucket.setFaults(({ operation, name }) => {
      assert(operation !== 'get' || !full.includes(name), 'a read of the full run')
      return null
    })
    assert.equal(isFull(await workload.backup()), false)
    workload.bucket.setFaults(null)
    await workload.assertAllIntact()
  })

  test('extends the right state after the newest backup was deleted', async () => {
    const workload = new BackupWorkload('deleted')
    workload.edit(0, 200)
    await workload.backup()
    workload.edit(0.05, 2)
    workload.bucket.lose(`backups/${(await workload.backup()).manifest.name}`)
    workload.edit(0.02, 2)
    assert.equal(isFull(await workload.backup()), false)
    await workload.assertAllIntact()
  })
})

describe('a backup whose base is damaged', () => {
  test('is full if any object is missing, and the store records the damage', async () => {
    for (let at = 0, count = 1; at < count; at += 2) {
      const workload = new BackupWorkload('missing')
      workload.edit(0, 40)
      await workload.backup()
      workload.edit(0.05, 1)
      const { manifest } = await workload.backup()
      const objects = objectsOf(workload, manifest)
      count = objects.length
      workload.bucket.lose(objects[at] as string)
      workload.edit(0.05, 1)
      const next = await workload.backup()
      assert(isFull(next))
      assert.equal(next.damage[0]?.object, objects[at])
      await workload.assertHolds(next.manifest)
      const damaged = damageByBackup(await workload.backups(), await readProof(workload.bucket.connect()))
      assert.deepEqual([damaged.has(manifest.name), damaged.has(next.manifest.name)], [true, false])
    }
  })

  test('is full if a verification has recorded corruption, or if it reads all objects itself', async () => {
    for (const verifies of ['new', 'all'] as const) {
      const workload = new BackupWorkload('corrupt')
      workload.edit(0, 40)
      const object = objectsOf(workload, (await workload.backup()).manifest)[1] as string
      workload.bucket.flipBit(object, 10, 1)
      const damage = [{ object, message: 'corrupt', foundMs: workload.nowMs }]
      if (verifies === 'new') await recordFindings(workload.bucket.connect(), { damage })
      const next = await workload.backup({ verifies })
      assert(isFull(next))
      await workload.assertHolds(next.manifest)
    }
  })

  test('keeps two sound backups that share no object, however old they are', async () => {
    const workload = new BackupWorkload('last good')
    workload.edit(0, 40)
    const { manifest: oldest } = await workload.backup()
    const { manifest: damaged } = await workload.backup({ isFull: true })
    workload.bucket.lose(objectsOf(workload, damaged)[0] as string)
    const { manifest, removed } = await workload.backup({ keepMs: 1 })
    assert.deepEqual(removed, [damaged.name])
    assert.deepEqual(await workload.assertAllIntact(), [oldest, manifest])
  })
})

describe('the proof of a backup', () => {
  test('is as old as the last reading of its oldest run', async () => {
    const workload = new BackupWorkload('ages')
    const store = workload.bucket.connect()
    const ageOf = async ({ manifest }: BackupOutcome): Promise<number | null> => {
      const provenMs = provenMsOf(manifest, await readProof(store), workload.nowMs)
      workload.edit(0.02, 1)
      return provenMs === 0 ? null : (workload.nowMs - provenMs) / HOUR_MS
    }
    workload.edit(0, 200)
    assert.equal(await ageOf(await workload.backup()), 0)
    assert.equal(await ageOf(await workload.backup()), 1)
    assert.equal(await ageOf(await workload.backup({ verifies: 'all' })), 0)
    assert.equal(await ageOf(await workload.backup({ verifies: 'none' })), null)
    const unread = await workload.backup()
    assert.equal(await ageOf(unread), null)
    const readAt = (readMs: number) => ({
      readings: Object.fromEntries(runsOf(unread.manifest).map(({ id }) => [`runs/${id}`, { readMs }])),
    })
    await recordFindings(store, readAt(workload.nowMs + 100 * HOUR_MS))
    assert.equal(await ageOf(unread), null, 'a reading under a wrong clock proves nothing')
    await recordFindings(store, readAt(workload.nowMs))
    const next = await workload.backup()
    workload.bucket.flipBit(PROOF_OBJECT, 20, 0)
    assert.equal(await ageOf(next), 1, 'the next manifest carries the reading')
  })

  test('is read from a record of format 1', async () => {
    const store = new BackupWorkload('fixture').bucket.connect()
    const fixture = new URL('../../../../test/compatibility/fixtures/backup-proof-1/proof', import.meta.url)
    await store.put(PROOF_OBJECT, readFileSync(fixture))
    assert.deepEqual(await readProof(store), {
      readings: {
        'runs/0123456789abcdef01234567': { readMs: 1_000, partial: { startMs: 2_000, objects: 64 } },
      },
      damage: [{ object: 'log/5f0c/0000000000000007', message: 'it is missing', foundMs: 3_000 }],
    })
  })

  test('keeps the findings of concurrent writers, until their backups are deleted', async () => {
    const workload = new BackupWorkload('writers')
    const store = workload.bucket.connect()
    workload.edit(0, 40)
    const { manifest } = await workload.backup()
    const objects = objectsOf(workload, manifest).slice(0, 3)
    await Promise.all(
      objects.map((object) => recordFindings(store, { damage: [{ object, message: '', foundMs: 1 }] })),
    )
    assert.deepEqual((await readProof(store)).damage.map(({ object }) => object).sort(), objects)
    workload.bucket.lose(`backups/${manifest.name}`)
    assert.deepEqual((await recordFindings(store, {})).damage, [])
  })
})

test('another listing of an open store reads only new and replaced manifests', async () => {
  const workload = new BackupWorkload('cache')
  const store = workload.bucket.connect()
  workload.edit(0, 40)
  const names: string[] = []
  for (let round = 0; round < 3; round++) names.push((await workload.backup()).manifest.name)
  await listBackups(store)
  names.push((await workload.backup()).manifest.name)
  workload.bucket.lose(`backups/${names[0]}`)
  await store.put(`backups/${names[1]}`, Buffer.from('overwritten'))
  const expected = await workload.backups()
  const read: string[] = []
  workload.bucket.setFaults(({ operation, name }) => {
    if (operation === 'get') read.push(name)
    return null
  })
  assert.deepEqual(await listBackups(store), expected)
  assert.deepEqual(read, [`backups/${names[1]}`, `backups/${names[3]}`])
})
