import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  A,
  ATTEMPT_MS,
  B,
  GROUP,
  RouterFixture,
  SELF,
  TIMEOUT_MS,
} from '../../../test/support/router-fixture.ts'
import { OPEN_OPERATIONS_MAX } from './group-router.ts'
import { WriteLane } from './write-lane.ts'

test('a leader executes its own commands, without a session tag', () => {
  const at = new RouterFixture()
  at.lead(SELF)
  at.submit('w', true)
  at.submit('r', false)
  at.proposed[0]?.responder.reply('done')
  at.queried[0]?.responder.reply('value')
  assert.deepEqual(at.ends, ['w=done', 'r=value'])
  assert.equal(at.proposed[0]?.command, 'w')
  assert.deepEqual(at.released, [])
})

test('a follower forwards writes with a session tag and reads its own state', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('w', true)
  at.submit('r', false)
  assert.deepEqual(at.sentCommands, [`w>${A}`])
  assert.equal(at.queried.length, 1)
  at.sent[0]?.operation.reply('done')
  assert.deepEqual(at.ends, ['w=done'])
  assert.deepEqual(at.released, [['w#1', 'done']])
})

test('an up-to-date follower sends writes without a dedup tag, and retries only those that its log shows as lost', () => {
  const at = new RouterFixture()
  at.isClose = true
  at.lead(A)
  at.submit('w', true)
  assert.deepEqual([at.followed.map(({ operation }) => operation.command), at.sent], [['w'], []])
  at.lead(B)
  at.pass(ATTEMPT_MS + 200)
  assert.equal(at.followed.length, 1, 'the write is not retried until the log shows that it was not applied')
  at.fail(at.followed[0], { kind: 'notCommitted' })
  at.pass(100)
  assert.deepEqual(
    at.followed.map(({ to }) => to),
    [A, B],
  )
  at.followed[1]?.operation.reply('done')
  assert.deepEqual([at.ends, at.released], [['w=done'], []])
})

test('an untagged write fails as unknown if the local log cannot reveal its outcome', () => {
  const at = new RouterFixture()
  at.isClose = true
  at.lead(A)
  at.submit('w', true)
  at.fail(at.followed[0], { kind: 'unknown' })
  at.submit('x', true)
  at.pass(TIMEOUT_MS + 100)
  assert.deepEqual(at.ends, ['w!unknown', 'x!unknown'])
})

test('a tagged write keeps its tag, and an untagged one may get a tag on retry', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('w', true)
  at.isClose = true
  at.lead(B)
  assert.deepEqual([at.sent[1]?.operation.command, at.followed.length], ['w#1', 0])
  at.submit('x', true)
  at.isClose = false
  at.fail(at.followed[0], { kind: 'unhealthy', reason: 'behind' })
  at.pass(100)
  assert.equal(at.sent[2]?.operation.command, 'x#2')
})

test('streamed and forwarded writes of one connection do not overtake each other', () => {
  const at = new RouterFixture()
  const lane = new WriteLane()
  at.isClose = true
  at.lead(A)
  at.submit('w1', true, lane)
  at.isClose = false
  at.submit('w2', true, lane)
  at.pass(100)
  assert.deepEqual([at.followed.length, at.sent.length], [1, 0])
  at.followed[0]?.operation.reply('done')
  at.pass(100)
  assert.equal(at.sent.length, 1)
})

test('operations wait without a leader and proceed as soon as there is one', () => {
  const at = new RouterFixture()
  at.submit('w', true)
  at.submit('r', false)
  at.pass(200)
  assert.deepEqual([at.sent.length, at.proposed.length, at.queried.length], [0, 0, 0])
  at.lead(A)
  assert.deepEqual(at.sentCommands, [`w>${A}`])
  assert.equal(at.queried.length, 1)
})

test('a waiting read is served locally when this node becomes the leader', () => {
  const at = new RouterFixture()
  at.submit('r', false)
  at.pass(50)
  at.lead(SELF)
  assert.equal(at.queried.length, 1)
  at.queried[0]?.responder.fail({ kind: 'notLeader', leader: null })
  at.pass(100)
  assert.equal(at.queried.length, 2, 'the read is also served locally after a failed attempt')
})

test('a local proposal with an unknown outcome is never retried', () => {
  const at = new RouterFixture()
  at.lead(SELF)
  at.submit('w', true)
  at.proposed[0]?.responder.fail({ kind: 'unknown' })
  at.pass(TIMEOUT_MS)
  assert.deepEqual(at.ends, ['w!unknown'])
  assert.deepEqual([at.proposed.length, at.sent.length], [1, 0])
})

test('a local proposal that is known not to have committed is retried', () => {
  const at = new RouterFixture()
  at.lead(SELF)
  at.submit('w', true)
  at.proposed[0]?.responder.fail({ kind: 'notCommitted' })
  at.lead(A)
  assert.deepEqual(at.sentCommands, [`w>${A}`])
})

test('a write sent to a deposed leader is resent to the new one with the same tag', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('w', true)
  at.lead(B)
  assert.deepEqual(at.sentCommands, [`w>${A}`, `w>${B}`])
  assert.equal(at.sent[1]?.operation.command, 'w#1')
  at.fail(at.sent[0], { kind: 'notLeader', leader: null })
  assert.equal(at.sent.length, 2, 'the failure of an abandoned attempt is ignored')
  at.sent[0]?.operation.reply('done')
  assert.deepEqual(at.ends, ['w=done'], 'the reply to an abandoned attempt is accepted')
})

test('at the deadline, a pending write fails as overloaded and a logged one as unknown', () => {
  const at = new RouterFixture()
  at.lead(SELF)
  at.submit('w', true)
  at.pass(TIMEOUT_MS + ATTEMPT_MS)
  at.isWaitingForLog = true
  at.submit('x', true)
  at.pass(TIMEOUT_MS + ATTEMPT_MS)
  assert.deepEqual(at.ends, ['w!unknown', 'x!overloaded'])
})

test('a write that an earlier attempt sent fails as unknown, even if the last attempt was not sent', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('w', true)
  at.connected.clear()
  at.lead(B)
  at.pass(TIMEOUT_MS + 100)
  assert.deepEqual(at.ends, ['w!unknown'])
})

test('a write to an unresponsive leader is retried after the attempt timeout', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('w', true)
  at.pass(ATTEMPT_MS + 200)
  assert.equal(at.sent.length, 2)
  assert.equal(at.sent[1]?.operation.command, 'w#1')
})

test('an unanswered write is retried with growing delays', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('w', true)
  const repeatSeconds: number[] = []
  while (at.nowMs < TIMEOUT_MS) {
    const before = at.sent.length
    at.pass(100)
    if (at.sent.length > before) repeatSeconds.push(Math.round(at.nowMs / 1_000))
  }
  assert.deepEqual(repeatSeconds, [1, 3, 7])
})

for (const kind of ['write', 'read'])
  test(`a forwarded ${kind} is resent only once the leader stops answering earlier ones`, () => {
    const at = new RouterFixture()
    at.hasReplica = false
    at.router.hear(GROUP, 1, A)
    for (let number = 0; number < 10; number++) at.submit(`c${number}`, kind === 'write')
    for (const { operation } of at.sent.slice(0, 8)) {
      at.pass(0.8 * ATTEMPT_MS)
      operation.reply('done')
    }
    at.pass(0.8 * ATTEMPT_MS)
    assert.equal(at.sent.length, 10)
    // A reply to a later operation does not postpone the retry.
    at.sent[9]?.operation.reply('done')
    at.pass(0.4 * ATTEMPT_MS)
    assert.deepEqual(at.sentCommands.slice(10), [`c8>${B}`])
  })

test('a read of the local replica that stalls is sent to the leader', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('r', false)
  at.pass(ATTEMPT_MS + 200)
  assert.deepEqual(at.sentCommands, [`r>${A}`])
  at.queried[0]?.responder.fail({ kind: 'notLeader', leader: A })
  assert.equal(at.sent.length, 1)
})

test('an operation is not attempted after its caller was told that it failed', () => {
  const at = new RouterFixture()
  at.connected.clear()
  at.submit('w', true)
  at.pass(TIMEOUT_MS + 100)
  assert.deepEqual(at.ends, ['w!noLeader'])
  at.lead(SELF)
  at.pass(1_000)
  assert.deepEqual([at.proposed.length, at.sent.length], [0, 0])
})

test('the writes of one connection stay in order across failures', () => {
  const at = new RouterFixture()
  const lane = new WriteLane()
  at.lead(A)
  at.connected.delete(A)
  at.submit('w1', true, lane)
  at.connected.add(A)
  at.submit('w2', true, lane)
  assert.deepEqual(at.sentCommands, [], 'the second write waits for the first, although it has a route')
  at.pass(200)
  assert.deepEqual(at.sentCommands, [`w1>${A}`, `w2>${A}`])
  at.fail(at.sent[0], { kind: 'unknown' })
  at.submit('w3', true, lane)
  assert.deepEqual(at.sentCommands.length, 2, 'the third waits for the first to be sent again')
  at.pass(200)
  at.sent[1]?.operation.reply('done')
  at.pass(100)
  assert.deepEqual(at.sentCommands.slice(2), [`w1>${A}`, `w3>${A}`])
})

test('a new leader receives all pending writes of a connection in order', () => {
  const at = new RouterFixture()
  const lane = new WriteLane()
  at.lead(A)
  for (const name of ['w1', 'w2', 'w3']) at.submit(name, true, lane)
  at.lead(B)
  assert.deepEqual(at.sentCommands.slice(3), [`w1>${B}`, `w2>${B}`, `w3>${B}`])
})

test("a pending local proposal blocks forwarding of the connection's later writes", () => {
  const at = new RouterFixture()
  const lane = new WriteLane()
  at.lead(SELF)
  at.submit('w1', true, lane)
  at.lead(A)
  at.submit('w2', true, lane)
  at.pass(1_000)
  assert.deepEqual(at.sentCommands, [])
  at.proposed[0]?.responder.reply('done')
  at.pass(100)
  assert.deepEqual(at.sentCommands, [`w2>${A}`])
})

test('a node without a replica discovers the leader and remembers it', () => {
  const at = new RouterFixture()
  at.hasReplica = false
  const lane = new WriteLane()
  at.submit('w1', true, lane)
  at.submit('w2', true, lane)
  assert.deepEqual(at.sentCommands, [`w1>${B}`], 'one at a time while no term is known')
  at.router.hear(GROUP, 4, A)
  at.fail(at.sent[0], { kind: 'notLeader', leader: A })
  at.pass(100)
  assert.deepEqual(at.sentCommands.slice(1), [`w1>${A}`, `w2>${A}`])
  assert.equal(at.sent[1]?.operation.sentTerm, 4)
})

test('an unreachable cached leader is forgotten, and other nodes are asked', () => {
  const at = new RouterFixture()
  at.hasReplica = false
  at.router.hear(GROUP, 4, A)
  at.connected.delete(A)
  at.submit('w', true)
  at.pass(500)
  assert.deepEqual(at.sentCommands, [`w>${B}`])
})

test('a replica without a leader asks other nodes after a delay', () => {
  const at = new RouterFixture()
  at.submit('w', true)
  at.pass(450)
  assert.equal(at.sent.length, 0)
  at.pass(100)
  assert.deepEqual(at.sentCommands, [`w>${B}`])
  at.router.hear(GROUP, 9, A)
  at.fail(at.sent[0], { kind: 'notLeader', leader: A })
  at.pass(50)
  assert.deepEqual(at.sentCommands.slice(1), [`w>${A}`])
})

test('a failed sole voter returns its error at once', () => {
  const at = new RouterFixture()
  at.voters = [SELF]
  at.logFailure = new Error('no space')
  at.submit('w', true)
  assert.deepEqual(at.ends, ['w!storage'])
  at.connected.clear()
  at.logFailure = null
  at.health = { kind: 'failed', reason: 'engine', error: null }
  at.submit('r', false)
  assert.deepEqual(at.ends, ['w!storage', 'r!unhealthy'])
})

test('operations over the limit are rejected, and finished ones no longer count', () => {
  const at = new RouterFixture()
  for (let count = 0; count < OPEN_OPERATIONS_MAX; count++) at.submit('w', true)
  assert.equal(at.router.openOperations, OPEN_OPERATIONS_MAX)
  at.submit('x', true)
  assert.deepEqual(at.ends, ['x!overloaded'])
  at.router.stop()
  assert.equal(at.router.openOperations, 0)
})

test('a resubmitted tagged write fails as unknown, even if it is rejected at once', () => {
  const at = new RouterFixture()
  const again = (command: string): void =>
    at.router.submit(
      { group: GROUP, isWrite: true, command, bytes: 10, lane: null, isTagged: true },
      { reply: () => assert.fail(), fail: ({ kind }) => at.ends.push(`${command}!${kind}`) },
    )
  again('w#1')
  at.router.stop()
  again('w#2')
  assert.deepEqual(at.ends, ['w#1!unknown', 'w#2!unknown'])
  assert.deepEqual(at.released, [
    ['w#1', null],
    ['w#2', null],
  ])
})

test('an overload rejection is not retried', () => {
  const at = new RouterFixture()
  at.lead(SELF)
  at.submit('w', true)
  at.proposed[0]?.responder.fail({ kind: 'overloaded' })
  assert.deepEqual(at.ends, ['w!overloaded'])
})

test('an overload rejection after an attempt with a lost reply fails as unknown', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('w', true)
  at.lead(B)
  at.fail(at.sent[1], { kind: 'overloaded' })
  assert.deepEqual(at.ends, ['w!unknown'])
})

test('an at-most-once write is retried after a rejection, but not after a slow reply or an unknown outcome', () => {
  const at = new RouterFixture()
  at.lead(A)
  at.submit('w', true, null, true)
  at.pass(3 * ATTEMPT_MS)
  at.lead(B)
  assert.deepEqual([at.sentCommands, at.ends], [['w>2'], []])
  at.fail(at.sent[0], { kind: 'notLeader', leader: B })
  at.fail(at.sent[1], { kind: 'unknown' })
  at.pass(TIMEOUT_MS)
  assert.deepEqual([at.sentCommands, at.ends], [['w>2', 'w>3'], ['w!unknown']])
})

test('a cached leader that never answers an at-most-once write is forgotten', () => {
  const at = new RouterFixture()
  at.hasReplica = false
  at.router.hear(GROUP, 5, A)
  at.submit('w', true, null, true)
  at.pass(TIMEOUT_MS + ATTEMPT_MS)
  assert.deepEqual([at.ends, at.router.leaderOf(GROUP)], [['w!unknown'], null])
})

test('stopping the router fails all operations, as unknown if they may have executed', () => {
  const at = new RouterFixture()
  at.submit('w', true)
  at.router.stop()
  at.submit('late', true)
  assert.deepEqual(at.ends, ['w!stopping', 'late!stopping'])
  const leading = new RouterFixture()
  leading.lead(SELF)
  leading.submit('w', true)
  leading.submit('r', false)
  leading.router.stop()
  assert.deepEqual(leading.ends, ['w!unknown', 'r!stopping'])
})

test('operations for a removed group get a moved reply and keep their session tag', () => {
  const at = new RouterFixture()
  at.hasReplica = false
  at.submit('w', true)
  at.submit('r', false)
  at.pass(ATTEMPT_MS / 2)
  assert.deepEqual(at.ends, [])
  at.hasEnded = true
  at.pass(3 * ATTEMPT_MS)
  assert.deepEqual(new Set(at.ends), new Set(['r=moved', 'w=moved']))
  assert.equal(at.sent[0]?.operation.command, 'w#1')
})

test('a write waiting for a compaction and the writes behind it get a longer but bounded timeout', () => {
  for (const [compactionMs, expected] of [
    [25_000, ['pexpire=OK', 'del=OK']],
    [70_000, ['pexpire!unhealthy', 'del!unhealthy']],
  ] as const) {
    const h = new RouterFixture()
    h.lead(SELF)
    h.group.propose = (_command, _bytes, responder) => {
      h.clock.setTimer(0, () => {
        if (h.nowMs >= compactionMs) responder.reply('OK')
        else responder.fail({ kind: 'unhealthy', reason: 'compacting', isFinal: false })
      })
      return 1
    }
    const lane = new WriteLane()
    h.submit('pexpire', true, lane)
    h.submit('del', true, lane)
    while (h.ends.length < 2 && h.nowMs < 100_000) h.pass(100)
    assert.deepEqual(h.ends, expected)
    assert(h.nowMs <= 61_000, `ended after ${h.nowMs} ms`)
  }
})

test('new writes on a connection do not postpone the retry of its first write', () => {
  const at = new RouterFixture()
  const lane = new WriteLane()
  at.lead(A)
  at.submit('first', true, lane)
  at.fail(at.sent[0], { kind: 'notCommitted' })
  for (let write = 0; write < 20; write++) {
    at.submit(`w${write}`, true, lane)
    at.pass(1)
  }
  assert.deepEqual(at.sentCommands.slice(1, 3), [`first>${A}`, `w0>${A}`])
  assert.equal(at.sent.length, 22)
})

test('a long request timeout causes no resends to a leader that makes progress', () => {
  const at = new RouterFixture(60_000)
  at.lead(A)
  for (let write = 0; write < 10; write++) at.submit(`w${write}`, true)
  for (const { operation } of at.sent.slice()) {
    at.pass(0.7 * ATTEMPT_MS)
    operation.reply('done')
  }
  assert.deepEqual([at.sent.length, at.ends.length], [10, 10])
})
