/** `holdfast cluster can-stop` (docs/operations/restarts.md) on real nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startThree } from '../counting-clients.ts'
import { runHoldfast, startHoldfast, startNodeProcess } from '../holdfast-process.ts'

test('can-stop reports the node that is down, and --wait returns once that node has caught up', async (t) => {
  const [first, , third] = await startThree(t, 1)
  const words = ['cluster', 'can-stop', '--data-dir', first.data]
  const canStop = (...more: readonly string[]) => runHoldfast(t, [...words, ...more])
  assert.equal((await canStop('n2', '--wait')).out, 'n2 can be stopped\n')
  const unknown = await canStop('n9', '--wait')
  assert.equal(unknown.code, 1)
  assert.match(unknown.err, /no node "n9"[\s\S]*n1, n2, n3/)

  third.process.kill('SIGKILL')
  await third.process.exited
  assert.equal((await canStop('n3', '--wait')).code, 0)
  const refused = await canStop('n2', '--json', '--wait', '--timeout=100ms')
  const blockers = [0, 1].map((group) => ({ group, reason: 'n3 does not respond' }))
  assert.deepEqual([refused.code, JSON.parse(refused.out)], [1, { node: 'n2', canStop: false, blockers }])

  const waiting = startHoldfast(t, [...words, 'n2', '--wait'])
  await waiting.waitForOutput(/waiting: .*group 1: n3 does not respond/, 'err')
  await startNodeProcess(t, third.data, third.flags)
  assert.equal((await waiting.exited).code, 0)
})
