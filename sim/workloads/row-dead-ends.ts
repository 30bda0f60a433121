/**
 * Tells the search for an order as early as possible that a read which is still to come can't be explained any more.
 *
 * A read sees of each key what the last change left there. Once all changes that leave the right thing are spent, none may follow
 * them. Without this the search finds out at the read, and tries every order of the changes in between.
 */
import assert from 'node:assert/strict'
import type { Call, DeadEndTest } from '../checkers/linearizability.ts'
import type { RowAnswer, RowModel, RowOperation, RowState } from './row-model.ts'

type RowCall = Call<RowOperation, RowAnswer>

/** A write or a deletion. `leaves`: what it makes of an empty shard. */
type Change = {
  readonly call: number
  readonly keyBits: number
  readonly leaves: RowState
  readonly invokedAt: number
  readonly answeredAt: number
}

/** What one read needs of one key. Numbers are indexes of calls. */
type Need = {
  readonly read: number
  /** Changes that may be the last before the read, and leave what it saw. */
  readonly fitting: readonly number[]
  /** Changes that were answered before the read was asked. */
  readonly due: readonly number[]
}

export function makeDeadEndTest(calls: readonly RowCall[], model: RowModel): DeadEndTest {
  const needsByChange = calls.map((): Need[] => [])
  const changes = changesOf(calls, model)
  for (const key of model.initial.keys()) {
    const bit = 1 << key
    const ofKey = changes.filter(({ keyBits }) => (keyBits & bit) !== 0)
    for (const [read, { input, invokedAt, answer }] of calls.entries()) {
      if (answer?.output.kind !== 'rows') continue
      const last = possiblyLast(ofKey, invokedAt, answer.at)
      const fitting = last.filter(({ leaves }) => (model.wrongFor(leaves, input, answer.output) & bit) === 0)
      const due = last.filter(({ answeredAt }) => answeredAt < invokedAt)
      const need = { read, fitting: fitting.map(({ call }) => call), due: due.map(({ call }) => call) }
      for (const { call } of last) needsByChange[call]?.push(need)
    }
  }
  return (latest, isTaken) =>
    (needsByChange[latest] ?? []).some(({ read, fitting, due }) => {
      if (isTaken(read) || !fitting.every(isTaken)) return false
      return !fitting.includes(latest) || !due.every(isTaken)
    })
}

function changesOf(calls: readonly RowCall[], model: RowModel): readonly Change[] {
  return calls.flatMap(({ input, invokedAt, answer }, call) => {
    if (input.kind === 'read' || input.kind === 'count') return []
    const leaves = model.step(model.initial, input, undefined)
    assert(leaves !== null)
    const answeredAt = answer?.at ?? Number.POSITIVE_INFINITY
    return [{ call, keyBits: model.touches(input), leaves, invokedAt, answeredAt }]
  })
}

/** Those that may come before the read, and that no other one replaces for certain before it. */
function possiblyLast(changes: readonly Change[], readFrom: number, readUntil: number): readonly Change[] {
  let replacedBefore = Number.NEGATIVE_INFINITY
  for (const { invokedAt, answeredAt } of changes) {
    if (answeredAt < readFrom) replacedBefore = Math.max(replacedBefore, invokedAt)
  }
  return changes.filter(({ invokedAt, answeredAt }) => invokedAt <= readUntil && answeredAt >= replacedBefore)
}
