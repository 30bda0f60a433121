/** `holdfast cluster recover` on real nodes: docs/operations/quorum-loss.md, step by step. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { connect } from '../../../src/index.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { type Running, startOne, startThree } from '../counting-clients.ts'
import { ANY_PORTS, readEndpointsJson, runHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const KEYS = Array.from({ length: 100 }, (_, at) => `k${at}`)

async function statusOf({ data }: Running): Promise<NodeStatus> {
  const { host, port } = (await readEndpointsJson(data)).http
  return (await fetch(`http://${host}:${port}/status`)).json() as Promise<NodeStatus>
}

function untilThreeVoters(node: Running): Promise<void> {
  return waitFor('three voters', async () =>
    (await statusOf(node)).groups.every(
      ({ replicas }) => replicas.filter(({ role }) => role === 'voter').length === 3,
    ),
  )
}

async function kill(nodes: readonly Running[]): Promise<void> {
  for (const { process } of nodes) process.kill('SIGKILL')
  for (const { process } of nodes) await process.exited
}

/** Runs the first `holdfast cluster recover` command in the output of another one. */
async function follow(t: TestContext, output: string, code = 0): Promise<string> {
  const [, command = assert.fail(output)] = /holdfast (cluster recover --.*)/.exec(output) ?? []
  assert.match(command, /--data-dir /)
  const result = await runHoldfast(t, command.split(' '))
  assert.equal(result.code, code, result.out + result.err)
  return result.out
}

async function doctor(t: TestContext, { data }: Running): Promise<string> {
  let out = ''
  await waitFor('the doctor to report the loss', async () => {
    ;({ out } = await runHoldfast(t, ['doctor', '--data-dir', data]))
    return out.includes('quorum lost')
  })
  return out
}

test('the commands that doctor and the plan print recover keys and tables, and a lost node stops', async (t) => {
  const [first, second, third] = await startThree(t, 2)
  await untilThreeVoters(third)
  const { host, port } = (await readEndpointsJson(third.data)).redis
  await using db = await connect(`holdfast://${host}:${port}`)
  const notes = await db.tables.create('notes', { schema: { text: 'string' }, id: 'auto' })
  await notes.insert(KEYS.map((text) => ({ text })))
  for (const key of KEYS) await db.keys.set(key, key)
  // A strong read makes the survivor apply every write.
  for (const key of KEYS) await db.keys.get(key)
  assert.equal(await notes.count(), KEYS.length)

  await kill([first])
  const early = await runHoldfast(t, ['cluster', 'recover', '--data-dir', third.data, '--lost', 'n1,n2'])
  assert.deepEqual([early.code, /refused: n2 still answers/.test(early.out)], [1, true], early.out)
  await kill([second])
  const plan = await follow(t, await doctor(t, third))
  assert.match(
    plan,
    /group 0 \(control\) has lost its quorum\n {2}survivor {2}n3, .*\n {2}may lose {2}writes after /,
  )
  assert.match(plan, /tables {4}default.notes/)
  assert.match(await follow(t, plan), /group 2 serves\n\nRecovered/)
  assert.match(await follow(t, plan), /there is nothing to recover/)

  for (const key of KEYS) assert.equal(await db.keys.get(key), key)
  await notes.insert([{ text: 'after' }])
  assert.equal(await notes.count(), KEYS.length + 1)
  const returned = await runHoldfast(t, ['start', '--data-dir', second.data, ...ANY_PORTS, ...second.flags])
  assert.match(returned.err, /this node was declared lost/)
  await Promise.all(['n1', 'n2'].map((name) => startOne(t, name, third)))
  await untilThreeVoters(third)
})

test('a group without a survivor is restored from a backup, and the other keeps its later writes', async (t) => {
  const nodes = [...(await startThree(t, 1))]
  const [first] = nodes as [Running]
  const holdfast = async (...words: readonly string[]): Promise<void> => {
    const { code, err } = await runHoldfast(t, [...words, '--data-dir', first.data])
    assert.equal(code, 0, err)
  }
  const added = await Promise.all(['n4', 'n5', 'n6'].map((name) => startOne(t, name, first)))
  await waitFor(
    'six nodes',
    async () => (await statusOf(first)).nodes.filter(({ link }) => !link).length === 6,
  )
  await holdfast('cluster', 'add-group', '--wait')
  await holdfast('cluster', 'move', '8192-16383', '2', '--wait')
  const client = await connectResp((await readEndpointsJson(first.data)).redis)
  // `bar` is in group 1, and `foo` in group 2.
  for (const key of ['bar', 'foo']) await client.call('SET', key, 'backed up')
  const url = pathToFileURL(await temporaryDirectory(t)).href
  await holdfast('backup', 'create', '--to', url)
  for (const key of ['bar', 'foo']) await client.call('SET', key, 'later')

  await kill(added)
  const advice = await doctor(t, first)
  assert.match(await follow(t, advice, 1), /refused: group 2 has no intact replica.*\n.*--from-backup URL/)
  const plan = await follow(t, advice.replace('--from-backup', `--from-backup ${url}`))
  assert.match(plan, /restores {2}backup .*\n {2}loses {5}writes after /)
  await follow(t, plan)
  assert.deepEqual([await client.call('GET', 'bar'), await client.call('GET', 'foo')], ['later', 'backed up'])
  await untilThreeVoters(first)
  await holdfast('backup', 'create', '--to', url)
})

test('drill quorum-loss recovers one group while the other serves', async (t) => {
  // The length of a pause depends on the host's load.
  const { code, err } = await runHoldfast(t, ['drill', 'quorum-loss', '--json', '--max-pause=10m'])
  t.diagnostic(err)
  assert.equal(code, 0, err)
})
