/** The writer's lease against a real S3 server. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'
import { temporaryDirectory } from '../../integration/holdfast-process.ts'
import { Deployments, prepareBucket } from './rolling-deployments.ts'
import { findServer, NO_SERVERS, type TestServer } from './servers.ts'

const DEPLOYMENTS = 20

test('twenty rolling deployments under writes lose nothing, and no start is refused', {
  skip: NO_SERVERS,
  timeout: 900_000,
}, async (t) => {
  const [server, bucket] = [findServer('S3') as TestServer, `deployments-${randomUUID()}`]
  await prepareBucket(server, bucket)
  const deployments = new Deployments(
    await temporaryDirectory(t),
    `s3://${bucket}/app?endpoint=${server.endpoint}`,
  )
  const pausesMs: (number | null)[] = []
  try {
    for (let count = 0; count <= DEPLOYMENTS; count++) pausesMs.push((await deployments.deploy()).pauseMs)
  } finally {
    await deployments.end()
  }
  assert.deepEqual([...deployments.refusals], ['instanceReplaced'])
  t.diagnostic(`${deployments.acknowledged.length} writes; pauses in ms: ${pausesMs.slice(1).join(' ')}`)
})
