/**
 * Prunes the linearizability search as soon as a later read can no longer be explained.
 *
 * For each key, a read sees the result of the last change. Once every change with that result has been linearized,
 * no other change may follow. Without this, the search would notice only at the read, after trying every
 * order of the changes in between.
 */
import assert from 'node:assert/strict'
import type { Call, DeadEndTest } from '../../checkers/linearizability.ts'
import type { RowAnswer, RowModel, RowOperation, RowState } from './row-model.ts'

type RowCall = Call<RowOperation, RowAnswer>

/** A write or a delete. `leaves` is the state that it produces when applied to an empty shard. */
type Change = {
  readonly call: number
  readonly keyBits: number
  readonly leaves: RowState
  readonly invokedAt: number
  readonly answeredAt: number
}

/** The constraints of one read on one key. The numbers are call indexes. */
type Need = {
  readonly read: number
  /** The changes that may be the last one before the read, and whose result matches what the read saw. */
  readonly fitting: readonly number[]
  /** The changes that were answered before the read was invoked. */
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
      const fitting = last.filter(
        ({ leaves }) => (model.mismatchMask(leaves, input, answer.output) & bit) === 0,
      )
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

/** The changes that may precede the read, and are not certainly overwritten before it. */
function possiblyLast(changes: readonly Change[], readFrom: number, readUntil: number): readonly Change[] {
  let replacedBefore = Number.NEGATIVE_INFINITY
  for (const { invokedAt, answeredAt } of changes) {
    if (answeredAt < readFrom) replacedBefore = Math.max(replacedBefore, invokedAt)
  }
  return changes.filter(({ invokedAt, answeredAt }) => invokedAt <= readUntil && answeredAt >= replacedBefore)
}
