/** Two of three real nodes are lost permanently: docs/operations/quorum-loss.md, step by step. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { startOne, startThree } from '../counting-clients.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess } from '../holdfast-process.ts'

test('the survivor forces a new cluster, which new nodes can join and the old members cannot', async (t) => {
  const [first, second, third] = await startThree(t, 2)
  const client = await connectResp((await readEndpointsJson(first.data)).redis)
  for (let at = 0; at < 100; at++) assert.equal(await client.call('SET', `k${at}`, String(at)), 'OK')
  for (const { process } of [second, third, first]) {
    process.kill('SIGKILL')
    await process.exited
  }
  const recover = (...words: readonly string[]) =>
    runHoldfast(t, ['cluster', 'unsafe-recover', '--data-dir', first.data, ...words])
  const asked = await recover()
  assert.equal(asked.code, 1)
  assert.match(
    asked.out,
    /node n1 of cluster \w+:\nGROUP +LAST TERM +LAST ENTRY +WRITTEN\n +0 .*Z\n +1 .*Z\n +2 .*Z\n/,
  )
  const [, cluster] = /--cluster (\w+)\n/.exec(asked.out) ?? []
  const refused = await recover('--cluster', 'another')
  assert.equal(refused.code, 1)
  assert.match(refused.err, /another is not the cluster of this node\n.*Nothing was changed/)
  const done = await recover('--cluster', cluster ?? assert.fail(asked.out))
  assert.equal(done.code, 0, done.err)

  const alone = { ...first, process: await startNodeProcess(t, first.data, ['--node-id', 'n1']) }
  const again = await connectResp((await readEndpointsJson(first.data)).redis)
  for (let at = 0; at < 100; at++) assert.equal(await again.call('GET', `k${at}`), String(at))
  assert.equal(await again.call('SET', 'new', '1'), 'OK')
  const fourth = await startOne(t, 'n4', alone)
  const other = await connectResp((await readEndpointsJson(fourth.data)).redis)
  assert.equal(await other.call('GET', 'new'), '1')

  // The lost nodes return, and must not affect the new cluster.
  for (const { data, flags } of [second, third]) await startNodeProcess(t, data, flags)
  assert.equal(await other.call('GET', 'new'), '1')
  const { out } = await runHoldfast(t, ['status', '--json', '--data-dir', first.data])
  const { nodes } = JSON.parse(out) as { readonly nodes: readonly { readonly id: string }[] }
  assert.deepEqual(
    nodes.map(({ id }) => id),
    ['n1', 'n4'],
  )
})
