import assert from 'node:assert/strict'
import { test } from 'node:test'
import { at, id, logOf, members, position, RaftHarness, term } from '../../../test/support/raft-harness.ts'
import { recordingLogger } from '../../../test/support/replica-helpers.ts'
import { makeGroupId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import { RepairReporter, reportRepair } from './repair-report.ts'

const LOST = { entries: logOf(1, 2), term: 2, mayVoteFrom: at(2), isVoteLost: true }

function answer(harness: RaftHarness, from: number, isCertain: boolean): void {
  harness.tick(2)
  const question = harness.work().find((message) => message.kind === 'termRequest')
  assert(question !== undefined && question.kind === 'termRequest')
  harness.step('termReply', { from: id(from), term: term(2), number: question.number, isCertain })
}

test('an intact log produces no report', () => {
  assert.equal(reportRepair(new RaftHarness({ entries: logOf(1), term: 1 }).raft.status()), null)
})

test('one corrupt replica of three reports the peers that it waits for and needs no operator', () => {
  const harness = new RaftHarness(LOST)
  const first = reportRepair(harness.raft.status())
  assert.match(first?.text ?? '', /no leader has sent.*no response from replicas 2, 3/)
  harness.append(2, 2, position(2, 2), [], 2)
  answer(harness, 2, true)
  const second = reportRepair(harness.raft.status())
  assert.match(second?.text ?? '', /no response from replica 3$/)
  assert.equal(second?.needsOperator, false)
})

test('two corrupt replicas of three need an operator, and the intact ones are counted', () => {
  const harness = new RaftHarness(LOST)
  answer(harness, 3, false)
  const report = reportRepair(harness.raft.status())
  assert.equal(report?.needsOperator, true)
  assert.match(
    report?.text ?? '',
    /replica 3 also lost its vote; at most 1 of 3 replicas are intact and 2 are required/,
  )
})

test('a sole voter with a corrupt log needs an operator', () => {
  const report = reportRepair(new RaftHarness({ ...LOST, membership: members(1) }).raft.status())
  assert.equal(report?.needsOperator, true)
  assert.match(report?.text ?? '', /at most 0 of 1/)
})

test('the report is logged every ten seconds during a repair, and not at its start', () => {
  const lines: string[] = []
  let nowMs = 5
  const clock = { monotonicMs: () => nowMs } as Clock
  const { raft } = new RaftHarness(LOST)
  const reporter = new RepairReporter(makeGroupId(1), raft, { clock, logger: recordingLogger(lines) })
  for (; nowMs < 35_000; nowMs += 10) reporter.tick()
  assert.equal(lines.length, 3, lines.join('\n'))
})
