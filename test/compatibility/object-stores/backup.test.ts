/**
 * Backups against real object stores, whose conditional writes must provide the guarantees that the tests with the simulated
 * store assume.
 */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { after, before, describe, test } from 'node:test'
import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3'
import { BlobServiceClient, StorageSharedKeyCredential } from '@azure/storage-blob'
import { BackupWorkload } from '../../../sim/backup/backup-workload.ts'
import { StorageError } from '../../../src/base/errors/errors.ts'
import { removeGarbage } from '../../../src/server/backup/format/backup-objects.ts'
import { openForTest } from './open-for-test.ts'
import { findServer, NO_SERVERS } from './servers.ts'

const bucket = `backups-${randomUUID()}`
const HOUR_MS = 3_600_000

async function keepBackups(url: string): Promise<void> {
  const store = await openForTest(url)
  try {
    const workload = new BackupWorkload(url.slice(0, 5), null, () => store)
    // Use the real time, because the service timestamps lease renewals with its own clock.
    workload.nowMs = Date.now()
    workload.edit(0, 150)
    for (let round = 0; round < 4; round++) {
      const { problem, removed } = await workload.backup({ isFull: round === 2, keepMs: 1.5 * HOUR_MS })
      assert.equal(problem, null)
      assert.equal(removed.length, round === 2 ? 1 : 0)
      workload.edit(0.1, 3)
    }
    assert.equal((await workload.assertAllIntact()).length, 3)
    const attempts = await Promise.allSettled(
      ['one', 'another'].map((holder) => workload.backup({ holder }, 1)),
    )
    const refused = attempts.filter(({ status }) => status === 'rejected') as readonly PromiseRejectedResult[]
    assert(refused.length <= 1 && refused.every(({ reason }) => isBusy(reason)), String(refused[0]?.reason))
    await workload.assertAllIntact()
    assert.equal(await removeGarbage(store, async () => undefined), 0)
  } finally {
    await store.close()
  }
}

function isBusy(reason: unknown): boolean {
  return reason instanceof StorageError && reason.name === 'backupInProgress'
}

describe('backups', { skip: NO_SERVERS }, () => {
  before(async () => {
    const s3 = findServer('S3')
    process.env['AWS_ACCESS_KEY_ID'] = s3?.account
    process.env['AWS_SECRET_ACCESS_KEY'] = s3?.secret
    const client = new S3Client({ endpoint: String(s3?.endpoint), region: 'us-east-1', forcePathStyle: true })
    await client.send(new CreateBucketCommand({ Bucket: bucket }))
    client.destroy()
    const { endpoint = '', account = '', secret = '' } = findServer('AZURE') ?? {}
    process.env['AZURE_STORAGE_KEY'] = secret
    const azure = new BlobServiceClient(endpoint, new StorageSharedKeyCredential(account, secret))
    await azure.createContainer(bucket)
  })
  after(() => {
    for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY', 'AZURE_STORAGE_KEY'])
      delete process.env[name]
  })

  test('in S3', () => keepBackups(`s3://${bucket}/a?endpoint=${findServer('S3')?.endpoint}`))

  test('in Azure', () => {
    const server = findServer('AZURE')
    return keepBackups(`azure://${bucket}/a?account=${server?.account}&endpoint=${server?.endpoint}`)
  })
})
