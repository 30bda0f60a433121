import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { SYNC_COMPRESSION } from '../../../../sim/backup/sync-compression.ts'
import { createSimObjectStore } from '../../../../sim/object-store/object-store.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { archiveOf, CLUSTER } from '../../../../test/support/archive-of.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Logger } from '../../../env/logger.ts'
import { HistoryOwner } from './backup-history-owner.ts'

const SOURCE = {
  store: createSimObjectStore().connect(),
  codec: { compression: SYNC_COMPRESSION, key: null },
}
const DIRECTORY = { replica: 1, id: 'directory', fileIds: ['inode 1', 'created 1'] }
const RECORD = {
  serial: 1,
  tokens: ['token'],
  clusterId: CLUSTER,
  id: CLUSTER,
  parent: null,
  directories: [DIRECTORY],
}

function ownerOf(
  fileIds: readonly string[],
  write: () => Promise<never>,
  hasDiverged: boolean | null = false,
  recovery = (): number => 0,
): HistoryOwner {
  return new HistoryOwner({
    clock: { wallMs: () => 0 } as Clock,
    random: createSimRandom(1),
    disk: {} as Disk,
    logger: { info: () => undefined } as unknown as Logger,
    clusterId: () => CLUSTER,
    submit: async ({ kind }) => (kind === 'readHistory' ? RECORD : write()),
    hasDiverged: async () => hasDiverged,
    members: () => [1],
    recovery,
    areGroupsAvailable: async () => false,
    directories: async () => [{ ...DIRECTORY, fileIds, site: '', lastBackup: null }],
  })
}

test('while the control group rejects writes, a remounted original can take a backup and a copy cannot', async () => {
  const write = () => Promise.reject(storageError('diskFull'))
  const { id, stamp } = await ownerOf(['inode 2', 'created 1'], write).claim(SOURCE, true)
  assert.deepEqual([id, stamp?.token], [CLUSTER, 'token'])
  await assert.rejects(ownerOf(['inode 2', 'created 2'], write).claim(SOURCE, true), { name: 'diskFull' })
})

test('a stop cancels a claim that waits for the control group', async () => {
  const owner: HistoryOwner = ownerOf(DIRECTORY.fileIds, () => new Promise(() => owner.stop()))
  await assert.rejects(owner.claim(SOURCE, true), { name: 'nodeDraining' })
})

test('a first claim fails while a group cannot be compared with the archive', async () => {
  const { store } = await archiveOf([Buffer.of(1)])
  const owner = ownerOf(DIRECTORY.fileIds, () => assert.fail(), null)
  await assert.rejects(owner.claim({ ...SOURCE, store }, false), /group 1 is unavailable/)
})

test('a recovery from quorum loss voids a claim, and no new one succeeds until every group serves', async () => {
  let attempt = 0
  const write = () => Promise.reject(storageError('diskFull'))
  const owner = ownerOf(DIRECTORY.fileIds, write, false, () => attempt)
  const claim = await owner.claim(SOURCE, true)
  owner.assertSamePast(claim)
  attempt = 1
  assert.throws(() => owner.assertSamePast(claim), /a recovery from quorum loss has begun/)
  await assert.rejects(owner.claim(SOURCE, true), /a recovery from quorum loss is incomplete/)
})
