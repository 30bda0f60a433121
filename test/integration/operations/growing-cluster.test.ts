/** A real cluster grows and shrinks while clients increment counters: docs/operations/scaling.md, step by step. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { count, type Running, startOne, startThree } from '../counting-clients.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const KEYS = 50

test('clients see no errors while all nodes, one of them dead, are replaced and groups are added and removed', {
  timeout: 400_000,
}, async (t) => {
  const [first, second, third] = await startThree(t, 1)
  const added: Running[] = []
  for (const name of ['n4', 'n5', 'n6']) added.push(await startOne(t, name, first))
  const [fourth] = added as [Running]
  const holdfast = async (...words: readonly string[]): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, ['cluster', ...words, '--data-dir', fourth.data])
    assert.equal(code, 0, err)
    return out
  }
  const connections = await Promise.all(
    added.map(async ({ data }) => connectResp((await readEndpointsJson(data)).redis)),
  )
  let isFinished = false
  const counting = connections.map((connection, writer) =>
    count(
      connection,
      Array.from({ length: KEYS }, (_, at) => `count:${writer}:${at}`),
      () => isFinished,
    ),
  )
  for (const failed of counting) failed.catch(() => {})

  // A host that is lost permanently.
  third.process.kill('SIGKILL')
  await third.process.exited
  assert.match(await holdfast('remove-node', 'n3', '--wait'), /node n3 removed/)
  // Remove two healthy nodes that lead groups. Each exits automatically after its removal.
  for (const [name, node] of [
    ['n1', first],
    ['n2', second],
  ] as const) {
    await holdfast('remove-node', name, '--wait')
    const { code } = await node.process.exited
    assert.equal(code, 78)
    assert.match(node.process.err(), /does not belong to the cluster any more/)
    assert.doesNotMatch(node.process.err(), /fatal error|\\n +at /)
  }
  await holdfast('add-group', '--wait')
  assert.match(await holdfast('rebalance', '--wait'), /slot migration finished/)
  assert.match(await holdfast('show'), / 1 +n\d +8192 .*\n +2 +n\d +8192 /)
  for (const node of ['n5', 'n6'])
    assert.match(await holdfast('transfer-leader', '2', node), new RegExp(` 2 +${node} `))
  assert.match(await holdfast('remove-group', '1'), /group 1 is being removed/)
  while (!/ 1 +n\d +0 +-\n/.test(await holdfast('show')));

  isFinished = true
  const rounds = await Promise.all(counting)
  assert.ok(Math.min(...rounds) > 3, `${rounds.join()} rounds`)
  assert.equal(await connections[0]?.call('DBSIZE'), KEYS * added.length)
})

test('a node without a replica of a group shows its leader and transfers its leadership', async (t) => {
  const [first] = await startThree(t, 1)
  const gateway = await startOne(t, 'gateway', first, 1, ['--gateway-only'])
  const holdfast = async (data: string, ...words: readonly string[]): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, ['cluster', ...words, '--data-dir', data])
    assert.equal(code, 0, err)
    return out
  }
  await holdfast(first.data, 'pause-balancing')
  for (const node of ['n2', 'n3']) await holdfast(first.data, 'can-stop', node, '--wait')
  assert.match(await holdfast(gateway.data, 'show'), / 1 +n\d +16384 /)
  for (const node of ['n2', 'n3']) {
    const row = new RegExp(` 1 +${node} +16384 `)
    assert.match(await holdfast(gateway.data, 'transfer-leader', '1', node), row)
    assert.match(await holdfast(gateway.data, 'show'), row)
    assert.match(
      await holdfast(gateway.data, 'transfer-leader', '0', node),
      new RegExp(`${node} leads group 0`),
    )
  }
})

test('removing the last or an unknown node or group is refused and changes nothing', async (t) => {
  const directory = await temporaryDirectory(t)
  await startNodeProcess(t, directory, ['--node-id', 'alone'])
  for (const [words, expected] of [
    [['remove-node', 'alone', '--force'], /alone is the last node of the cluster/],
    [['remove-node', 'nobody'], /no node "nobody" in the cluster; its nodes are alone/],
    [['remove-group', '1'], /group 1 cannot be removed: no other group/],
    [['remove-group', '4'], /no data group 4; the data groups are 1/],
    [['remove-group', 'x'], /not an integer/],
  ] as const) {
    const { code, err } = await runHoldfast(t, ['cluster', ...words, '--data-dir', directory])
    assert.equal(code, 1)
    assert.match(err, expected)
  }
})
