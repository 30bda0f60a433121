/** What a node reports when a real S3 server loses its backups, refuses the node, or hangs. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'
import {
  CreateBucketCommand,
  DeleteBucketPolicyCommand,
  PutBucketPolicyCommand,
  S3Client,
} from '@aws-sdk/client-s3'
import type { DashboardState } from '../../../src/dashboard/state.ts'
import { deleteUnder } from '../../../src/server/backup/objects/store-prefix.ts'
import {
  readEndpointsJson,
  runHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../../integration/holdfast-process.ts'
import { until } from '../../integration/indexed-notes.ts'
import { openForTest } from './open-for-test.ts'
import { findServer, NO_SERVERS } from './servers.ts'

test('the findings about backups in S3', { skip: NO_SERVERS, timeout: 480_000 }, async (t) => {
  const { endpoint, account, secret, processId } = findServer('S3') ?? assert.fail()
  Object.assign(process.env, { AWS_ACCESS_KEY_ID: account, AWS_SECRET_ACCESS_KEY: secret })
  const environment = { AWS_ACCESS_KEY_ID: account, AWS_SECRET_ACCESS_KEY: secret }
  const client = new S3Client({ endpoint, region: 'us-east-1', forcePathStyle: true })
  t.after(() => client.destroy())
  const Bucket = `findings-${randomUUID()}`
  await client.send(new CreateBucketCommand({ Bucket }))
  const url = `s3://${Bucket}/a?endpoint=${endpoint}`
  const data = await temporaryDirectory(t)
  // The node checks its store ten times within `backup-keep`.
  const flags = ['--backup-to', url, '--backup-interval=1h', '--backup-keep=30s', '--archive-interval=1s']
  await startNodeProcess(t, data, [...flags, `--backup-endpoint=${endpoint}`], { environment })
  const { http } = await readEndpointsJson(data)

  const readState = async (): Promise<DashboardState> =>
    (await fetch(`http://127.0.0.1:${http.port}/dashboard/state`)).json() as Promise<DashboardState>
  const untilSound = (): Promise<void> =>
    until('the backups are sound', async () => {
      const state = await readState()
      return hasGreen(state) && findingsOf(state) === ''
    })
  const untilReported = async (finding: RegExp): Promise<DashboardState> => {
    await until(`a finding matches ${finding}`, async () => finding.test(findingsOf(await readState())))
    assert.equal((await runHoldfast(t, ['backup', 'status', '--data-dir', data])).code, 1)
    assert.equal((await runHoldfast(t, ['doctor', '--data-dir', data])).code, 2)
    return readState()
  }
  await untilSound()

  await t.test('a server that refuses the node', async () => {
    await client.send(new PutBucketPolicyCommand({ Bucket, Policy: denyingPolicy(Bucket) }))
    assert.equal(hasGreen(await untilReported(/^the store cannot be read: [^\n]*$/)), false)
    await client.send(new DeleteBucketPolicyCommand({ Bucket }))
    await untilSound()
  })

  await t.test('a server that hangs', async () => {
    process.kill(processId, 'SIGSTOP')
    try {
      assert.equal(hasGreen(await untilReported(/^the store cannot be read: [^\n]*$/)), false)
    } finally {
      process.kill(processId, 'SIGCONT')
    }
    await untilSound()
  })

  await t.test('an emptied bucket', async () => {
    const store = await openForTest(url)
    await deleteUnder(store, '', () => true).finally(() => store.close())
    const reported = await untilReported(/earlier backups are gone/)
    await until('a new backup is sound', async () => hasGreen(await readState()))
    const [, lost = ''] =
      /including (\S+)/.exec(findingsOf(await readState())) ?? assert.fail(findingsOf(reported))
    const { code, err } = await runHoldfast(t, ['backup', 'delete', '--force', lost, '--from', url], {
      environment,
    })
    assert.equal(code, 0, err)
    await untilSound()
  })
})

function findingsOf({ problems }: DashboardState): string {
  return problems.flatMap(({ about, what }) => (about.startsWith('backups') ? what : [])).join('\n')
}

function hasGreen({ backups }: DashboardState): boolean {
  return backups.some(({ state }) => state === 'sound' || state === 'archiving')
}

function denyingPolicy(bucket: string): string {
  const Action = ['s3:GetObject', 's3:PutObject', 's3:ListBucket']
  const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`]
  return JSON.stringify({
    Version: '2012-10-17',
    Statement: [{ Effect: 'Deny', Principal: '*', Action, Resource }],
  })
}
