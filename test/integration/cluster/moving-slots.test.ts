/** Slots move between the groups of three real nodes while clients write, and a leader is killed during a move. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { count, startThree } from '../counting-clients.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const KEYS = 100
const WRITERS = 3

test('clients see no errors, and each acknowledged write is applied once across moves', async (t) => {
  const [first, second] = await startThree(t, 2)
  const holdfast = async (...words: readonly string[]): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, ['cluster', ...words, '--data-dir', second.data])
    assert.equal(code, 0, err)
    return out
  }
  assert.match(
    await holdfast('show'),
    /configuration 1\nGROUP +LEADER +COUNT +SLOTS\n +1 +n\d +8192 +0-8191\n +2 +n\d +8192 +8192-16383/,
  )
  const connections = await Promise.all(
    Array.from({ length: WRITERS }, async (_, at) =>
      connectResp((await readEndpointsJson((at % 2 === 0 ? first : second).data)).redis),
    ),
  )
  let isFinished = false
  const counting = connections.map((connection, writer) =>
    count(
      connection,
      Array.from({ length: KEYS }, (_, at) => `count:${writer}:${at}`),
      () => isFinished,
    ),
  )
  await holdfast('move', '0-16383', '2', '--wait')
  await holdfast('move', '0-16383', '1', '--wait')
  assert.match(await holdfast('rebalance', '--wait'), /8192 .*\n.* 8192 /)
  isFinished = true
  const rounds = await Promise.all(counting)
  assert.ok(
    rounds.every((round) => round > 3),
    `${rounds.join()} rounds`,
  )
  const connection = connections[0] ?? assert.fail()
  assert.equal(await connection.call('DBSIZE'), WRITERS * KEYS)

  // Kill the leader that drives the move. The next leader must finish it.
  const moved = holdfast('move', '0-8191', '2', '--wait')
  first.process.kill('SIGKILL')
  await first.process.exited
  await moved
  const survivor = await connectResp((await readEndpointsJson(second.data)).redis)
  for (const [writer, round] of rounds.entries()) {
    const keys = Array.from({ length: KEYS }, (_, at) => `count:${writer}:${at}`)
    const values = await Promise.all(keys.map((key) => survivor.call('GET', key)))
    assert.deepEqual(new Set(values), new Set([String(round)]))
  }
  assert.match(await holdfast('show'), / 1 +n\d +0 +-\n/)
  assert.match(await holdfast('show', '1'), /0-8191/)
})

test('invalid moves are refused and change nothing', async (t) => {
  const directory = await temporaryDirectory(t)
  await startNodeProcess(t, directory, ['--groups', '2'])
  for (const [words, expected] of [
    [['move', '0-16384', '2'], /numbered from 0 to 16383/],
    [['move', '5-3', '2'], /not a valid slot range/],
    [['move', 'some', '2'], /Expected a slot or a range/],
    [['move', '1-2-3', '2'], /Expected a slot or a range/],
    [['move', '5', '99999999999'], /requestRefused: there is no group 99999999999\n.*Nothing was changed/],
    [['move', '5', '9'], /there is no data group 9; the data groups are 1, 2/],
    [['cancel', '7'], /move 7 is not in progress/],
    [['show', '8'], /there is no configuration 8 yet/],
  ] as const) {
    const { code, err } = await runHoldfast(t, ['cluster', ...words, '--data-dir', directory])
    assert.equal(code, 1)
    assert.match(err, expected)
  }
  const { out } = await runHoldfast(t, ['cluster', 'show', '--json', '--data-dir', directory])
  assert.equal((JSON.parse(out) as { configuration: number }).configuration, 1)
})
