import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { describe, test } from 'node:test'
import { BackupWorkload, type Crash } from '../../../../sim/backup/backup-workload.ts'
import { ERRNO_TABLE } from '../../../base/errno.ts'
import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { readManifest } from '../format/backup-objects.ts'
import { BackupKey } from '../objects/backup-key.ts'
import { verifyRuns } from '../objects/run-reader.ts'
import type { RunRecord } from '../objects/run-records.ts'
import type { BackupRequest } from './create-backup.ts'
import { BACKUP_DIRECTORY } from './last-backup.ts'
import type { StateSource } from './write-group.ts'

const KEY = BackupKey.parse('5a'.repeat(32))
const SEEDS = 6
const CRASHES = process.env['BACKUP_CRASHES']

function named(name: string, message = /./): (error: unknown) => boolean {
  return (error) => error instanceof StorageError && error.name === name && message.test(error.message)
}

describe('a chain of backups', () => {
  for (const key of [null, KEY]) {
    test(`restores each saved state exactly${key === null ? '' : ', encrypted'}`, async () => {
      let changes = 0
      for (let seed = 0; seed < SEEDS; seed++) {
        const workload = new BackupWorkload(seed, key)
        workload.edit(0, workload.random.below(120))
        const made: string[] = []
        for (let round = 0; round < 8; round++) {
          const { manifest, problem } = await workload.backup()
          assert.equal(problem, null)
          made.push(manifest.name)
          if (manifest.fullMs < manifest.madeMs) changes += 1
          if (workload.random.chance(0.05)) workload.clear()
          else workload.edit(workload.random.pick([0, 0.02, 0.1]), workload.random.below(4))
        }
        const found = await workload.assertAllIntact()
        assert.deepEqual(
          found.map(({ name }) => name),
          made,
        )
        assert.deepEqual(await workload.garbage(), [])
      }
      assert(changes > SEEDS, `only ${changes} backups were incremental`)
    })
  }
})

/** The states from which a backup starts. `keepMs` makes it remove older backups. */
const SITUATIONS: Readonly<
  Record<string, { readonly before: number; readonly request: Partial<BackupRequest> }>
> = {
  'the first backup': { before: 0, request: {} },
  'an incremental backup': { before: 2, request: {} },
  'a full backup that expires older ones': { before: 3, request: { isFull: true, keepMs: 1.5 * 3_600_000 } },
}

async function prepare(before: number, request: Partial<BackupRequest>): Promise<BackupWorkload> {
  const workload = new BackupWorkload('crashes')
  workload.edit(0, 40)
  for (let round = 0; round < before; round++) {
    // Make two full backups, so that the older one can expire.
    await workload.backup({ isFull: round === 2 })
    workload.edit(0.1, 2)
  }
  assert.equal(request.keepMs === undefined || before > 2, true)
  return workload
}

describe('a crash at any disk or object store call during', () => {
  for (const [name, { before, request }] of Object.entries(SITUATIONS)) {
    test(name, async () => {
      const calls = await (await prepare(before, request)).countCalls(request)
      assert(calls > 20, `only ${calls} calls`)
      for (let at = 1; at <= calls; at++) {
        // The interrupted call takes effect in every second run. `BACKUP_CRASHES=all` tries both outcomes at
        // each call.
        for (const takesEffect of CRASHES === 'all' ? [false, true] : [at % 2 === 0]) {
          const crash = { at, takesEffect, losesPower: at % 4 < 2 }
          await crashOnce(before, request, crash).catch((error: unknown) => {
            throw new Error(`call ${at} of ${calls}, effect ${takesEffect}: ${String(error)}`, {
              cause: error,
            })
          })
        }
      }
    })
  }
})

async function crashOnce(before: number, request: Partial<BackupRequest>, crash: Crash): Promise<void> {
  const workload = await prepare(before, request)
  const good = (await workload.backups()).at(-1)
  assert.equal(await workload.backupAndCrash(crash, request), false, 'the backup finished before the crash')
  const left = await workload.assertAllIntact()
  if (good !== undefined)
    assert(
      left.some(({ madeMs }) => madeMs >= good.madeMs),
      'the last good backup was lost',
    )
  workload.edit(0.05, 1)
  const next = await workload.backup()
  assert.equal(next.problem, null)
  await workload.assertHolds(next.manifest)
  assert.deepEqual(await workload.garbage(), [], 'unreferenced objects remain')
}

describe('a flipped bit', () => {
  test('in any object is detected, and the error names the object', async () => {
    const workload = new BackupWorkload('rot', KEY)
    workload.edit(0, 60)
    await workload.backup()
    workload.edit(0.1, 2)
    const { manifest } = await workload.backup()
    const runs = manifest.groups.flatMap((group) => group.runs)
    const source = { store: workload.bucket.connect(), codec: workload.world().codec }
    const objects = workload.bucket.names().filter((name) => name.startsWith('runs/'))
    assert(objects.length > 8)
    for (const [at, object] of [...objects, `backups/${manifest.name}`].entries()) {
      const sizeBytes = (await source.store.head(object))?.sizeBytes ?? 0
      const offset = (at * 7919) % sizeBytes
      workload.bucket.flipBit(object, offset, at % 8)
      const reading = async (): Promise<void> => {
        await readManifest(source.store, manifest.name)
        await verifyRuns(source, runs, async () => undefined)
      }
      await assert.rejects(reading(), named('backupDamaged', new RegExp(object)))
      if (object.startsWith('runs/'))
        await assert.rejects(workload.assertHolds(manifest), named('backupDamaged'))
      workload.bucket.flipBit(object, offset, at % 8)
    }
    await workload.assertAllIntact()
  })

  test('during a backup fails that backup, and the next one writes new objects', async () => {
    const workload = new BackupWorkload('rot on the way')
    workload.edit(0, 60)
    const { manifest: before } = await workload.backup()
    workload.edit(0.2, 5)
    const known = new Set(workload.bucket.names())
    workload.bucket.setFaults(({ operation, name }) => {
      // Corrupt a newly written object before it is read back.
      if (operation === 'get' && name.startsWith('runs/') && !known.has(name)) {
        workload.bucket.setFaults(null)
        workload.bucket.flipBit(name, 11, 3)
      }
      return null
    })
    await assert.rejects(workload.backup(), named('backupDamaged'))
    assert.deepEqual(
      (await workload.backups()).map(({ name }) => name),
      [before.name],
    )
    await workload.backup()
    assert.equal((await workload.assertAllIntact()).length, 2)
    assert.deepEqual(await workload.garbage(), [])
  })
})

test('no run is removed while a manifest is unreadable', async () => {
  const workload = new BackupWorkload('unread')
  workload.edit(0, 40)
  const { manifest } = await workload.backup()
  const object = `backups/${manifest.name}`
  workload.bucket.flipBit(object, 30, 1)
  workload.edit(0.5, 5)
  const { problem, removed } = await workload.backup({ isFull: true, keepMs: 10 * 3_600_000 })
  assert.deepEqual([problem, removed], [null, []])
  workload.bucket.flipBit(object, 30, 1)
  assert.equal((await workload.assertAllIntact()).length, 2)
  // Once the backup expires, it is removed together with its runs.
  workload.bucket.flipBit(object, 30, 1)
  const { removed: expired } = await workload.backup({ keepMs: 90 * 60_000 })
  assert.deepEqual(expired, [manifest.name])
  assert.deepEqual(await workload.garbage(), [])
})

test('tracked changes replace the scan, unless they miss a key or return a corrupt value', async () => {
  const workload = new BackupWorkload('tracked')
  workload.edit(0, 100)
  await workload.backup()
  const faults: (((page: readonly RunRecord[]) => readonly RunRecord[]) | null)[] = [
    null,
    () => [],
    (page) => page.map(({ key }) => ({ key, value: 'corrupt' })),
  ]
  for (const fault of faults) {
    workload.edit(0.05, 3)
    const sources = workload.freeze().map((source): StateSource => {
      const { changesSince } = source
      if (changesSince === undefined) return source
      if (fault === null) return { ...source, pages: () => assert.fail('a scan') }
      return {
        ...source,
        changesSince: async (...since) => Readable.from((await changesSince(...since)) ?? []).map(fault),
      }
    })
    const { manifest, scannedGroups } = await workload.backup({ freeze: async () => ({ sources }) })
    assert(manifest.fullMs < manifest.madeMs, 'the backup is incremental')
    assert.equal(scannedGroups.length, fault === null ? 1 : 2)
    await workload.assertHolds(manifest)
  }
  assert.deepEqual(await workload.garbage(), [])
})

describe('a backup is rejected', () => {
  test('if the state does not match the digest of its replica, or the engine is corrupt', async () => {
    const workload = new BackupWorkload('wrong source')
    workload.edit(0, 20)
    const { manifest } = await workload.backup()
    const freeze = async (): Promise<{ sources: StateSource[] }> => ({
      sources: workload.freeze().map((source) => ({ ...source, digest: '0'.repeat(64) })),
    })
    await assert.rejects(workload.backup({ freeze }), named('backupSourceDamaged'))
    const assertSound = async (): Promise<void> => {
      throw storageError('engineDamaged')
    }
    await assert.rejects(workload.backup({ assertSound }), named('engineDamaged'))
    assert.deepEqual(
      (await workload.backups()).map(({ name }) => name),
      [manifest.name],
    )
    await workload.assertAllIntact()
  })

  test('while another node holds the lease, and succeeds once that lease expires', async () => {
    const workload = new BackupWorkload('two nodes')
    workload.edit(0, 60)
    assert.equal(await workload.backupAndCrash({ at: 30, takesEffect: true, losesPower: false }), false)
    await assert.rejects(workload.backup({ holder: 'another' }, 60_000), named('backupInProgress'))
    await workload.backup({ holder: 'another' })
    await workload.assertAllIntact()
    assert.deepEqual(await workload.garbage(), [])
  })
})

test('a backup resumed after a crash writes only the missing chunks', async () => {
  const workload = new BackupWorkload('again')
  workload.edit(0, 400)
  const crash = { at: 60, takesEffect: true, losesPower: true }
  assert.equal(await workload.backupAndCrash(crash), false)
  const written = workload.bucket.names().filter((name) => name.startsWith('runs/'))
  assert(written.length > 15, `only ${written.length} chunks`)
  workload.edit(0.005, 1)
  let puts = 0
  workload.bucket.setFaults(({ operation, name }) => {
    if (operation === 'put' && name.startsWith('runs/')) puts += 1
    return null
  })
  const { manifest } = await workload.backup()
  const chunks = manifest.groups.flatMap(({ runs }) => runs).reduce((sum, run) => sum + run.pieces, 0)
  assert(
    chunks - puts > written.length / 2,
    `${puts} of ${chunks} chunks were written, ${written.length} already existed`,
  )
  await workload.assertAllIntact()
  assert.deepEqual(await workload.garbage(), [])
})

test('a stalled node that lost its lease cannot harm the backup of the new holder', async () => {
  for (let stalls = 5; stalls < 40; stalls += 5) {
    const workload = new BackupWorkload(`overtaken ${stalls}`)
    workload.edit(0, 60)
    let calls = 0
    workload.bucket.setFaults(() => (++calls === stalls ? { kind: 'stall' } : null))
    const slow = workload.backup().then(
      () => 'made',
      (error: unknown) => (error instanceof StorageError ? error.name : String(error)),
    )
    await new Promise((resolve) => setImmediate(resolve))
    workload.bucket.setFaults(null)
    assert(calls >= stalls, `the backup finished after ${calls} calls`)
    workload.edit(0.2, 5)
    const { manifest } = await workload.backup({ holder: 'another' })
    workload.bucket.releaseStalls()
    const outcome = await slow
    // The stalled node's chunks may have been garbage collected.
    assert(['backupInProgress', 'backupDamaged', 'made'].includes(outcome), outcome)
    await workload.assertHolds(manifest)
    await workload.assertAllIntact()
    await workload.backup({ holder: 'another' })
    assert.deepEqual(await workload.garbage(), [])
  }
})

test('corruption in any key file makes the next backup read the keys from the store', async () => {
  const workload = new BackupWorkload('key files')
  workload.edit(0, 200)
  await workload.backup()
  const paths = workload.disk.paths().filter((path) => path.startsWith('backup/'))
  assert.equal(paths.length, 3)
  for (const path of paths) {
    workload.edit(0.03, 1)
    const { manifest: added } = await workload.backup()
    assert(added.fullMs < added.madeMs, 'the backup is incremental')
    const present = workload.disk.paths().find((name) => name.slice(-2) === path.slice(-2)) as string
    workload.disk.flipBit(present, workload.disk.bytes(present).length >> 1, 2)
    workload.edit(0.03, 1)
    const { manifest } = await workload.backup()
    assert.equal(manifest.fullMs, added.fullMs, present)
  }
  await workload.assertAllIntact()
})

test("two clusters that share a location do not remove each other's backups", async () => {
  const workload = new BackupWorkload('neighbours')
  workload.edit(0, 10)
  for (let round = 0; round < 5; round++) await workload.backup({ isFull: true })
  const first = (await workload.backups()).map(({ name }) => name)
  for (let round = 0; round < 5; round++)
    await workload.backup({ clusterId: 'another', isFull: true, keepMs: 1 })
  const left = await workload.assertAllIntact()
  assert.deepEqual(
    left.filter(({ clusterId }) => clusterId !== 'another').map(({ name }) => name),
    first,
  )
  assert.equal(left.length, first.length + 2)
})

test('failed attempts do not accumulate key files', async () => {
  const workload = new BackupWorkload('lists')
  workload.edit(0, 40)
  await workload.backup()
  const lists = async (): Promise<number> => (await workload.disk.disk().list(BACKUP_DIRECTORY)).length
  const before = await lists()
  const fail = async (): Promise<void> => {
    throw storageError('engineDamaged', { message: 'the source is corrupt' })
  }
  for (let attempt = 0; attempt < 5; attempt++)
    await assert.rejects(workload.backup({ assertSound: fail }), { name: 'engineDamaged' })
  // Only the last attempt's key files remain.
  assert((await lists()) <= 2 * before, `${await lists()} files, ${before} before`)
  await workload.backup()
  assert.equal(await lists(), before)
})

test('under random store and disk faults, every existing backup is correct and later backups succeed', async () => {
  let failures = 0
  for (let seed = 0; seed < 8; seed++) {
    const workload = new BackupWorkload(`faults ${seed}`, seed % 2 === 0 ? KEY : null)
    const random = workload.random.fork('faults')
    workload.edit(0, 40)
    await workload.backup()
    for (let round = 0; round < 8; round++) {
      const chance = random.pick([0.01, 0.05, 0.2])
      workload.bucket.setFaults(() => {
        if (!random.chance(chance)) return null
        return random.chance(0.5) ? { kind: 'loseAnswer' } : { kind: 'error', error: 'networkTimeout' }
      })
      workload.disk.setFaults(() => (random.chance(chance / 2) ? { kind: 'error', errno: 'EIO' } : null))
      const attempt = workload.backup({ keepMs: 4 * 3_600_000 })
      await attempt.catch((error: unknown) => {
        if (!(error instanceof StorageError) || error.name !== 'networkTimeout') throw error
        failures += 1
      })
      workload.bucket.setFaults(null)
      workload.disk.setFaults(null)
      assert((await workload.assertAllIntact()).length > 0)
      workload.edit(0.1, 2)
    }
    assert.equal((await workload.backup()).problem, null)
    await workload.assertAllIntact()
    assert.deepEqual(await workload.garbage(), [])
  }
  assert(failures > 10, `only ${failures} failures`)
})

for (const errno of ['ENOSPC', 'EDQUOT', 'EIO', 'EROFS', 'EMFILE'] as const) {
  test(`${errno} from the local disk does not fail a backup, and from the store fails only that backup`, async () => {
    const workload = new BackupWorkload(errno)
    workload.edit(0, 40)
    await workload.backup()
    const name = ERRNO_TABLE[errno]
    workload.disk.setFaults(() => ({ kind: 'error', errno }))
    workload.edit(0.1, 1)
    const { manifest, problem } = await workload.backup()
    assert.equal(problem?.name, name)
    await workload.assertHolds(manifest)
    workload.disk.setFaults(null)
    workload.bucket.setFaults(() => ({ kind: 'error', error: name }))
    await assert.rejects(workload.backup(), { name })
    workload.bucket.setFaults(null)
    assert.equal((await workload.assertAllIntact()).length, 2)
    workload.edit(0.1, 1)
    assert.equal((await workload.backup()).problem, null)
    assert.equal((await workload.assertAllIntact()).length, 3)
  })
}

test('a backup succeeds on a nearly full disk and uses no extra space there', async () => {
  const workload = new BackupWorkload('full disk')
  workload.edit(0, 60)
  await workload.backup()
  const usedBytes = (): number =>
    workload.disk
      .paths()
      .filter((path) => path.startsWith('backup/'))
      .reduce((sum, path) => sum + workload.disk.bytes(path).length, 0)
  const before = usedBytes()
  workload.disk.setCapacity(Math.ceil(before * 1.05))
  workload.edit(0.1, 1)
  const { manifest, problem } = await workload.backup()
  assert.equal(problem?.name, 'diskFull')
  await workload.assertHolds(manifest)
  assert(usedBytes() <= before)
})
