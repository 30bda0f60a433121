/**
 * An interrupted step runs again from its start, so it must recognize the changes that it has already made. A name settles
 * that: the step's name identifies one change, and every further change needs a name of its own. This file implements a
 * step's `once` and `transaction`, and counts the changes that have no name.
 */
import type { Transaction } from '../../api/api.ts'
import { checkOptions, invalidArgument } from '../../api/arguments.ts'
import type { StepTransactionOptions } from '../../api/migration-types.ts'
import type { Journal } from './journal.ts'
import { PendingCalls } from './pending-calls.ts'
import { type RunningStep, runningStep, stepError } from './running-step.ts'
import { type Entry, isInDoubt } from './step-record.ts'

/** The name by which an edited step refers to the unnamed transaction of an earlier run. */
const UNNAMED_TRANSACTION = 'unnamed 1'
/** Ends the `block` of an unnamed transaction's entry. */
const UNNAMED_BLOCK = JSON.stringify([''])

/** The hint must single out the first change: under a new name, the journal would not know that it is applied. */
function namingHint([first]: RunningStep['unnamed']): string {
  return `The step has already made its first unnamed change, ${first}, so leave that one as it is. Name each further change: pass a name to backfill() or transaction(), a key to rebuild(), and put other calls in once(name, run). If no database has run them yet, you can move them to steps of their own instead.`
}

/**
 * Counts a change that has no name, unless a `once` block names it. The second one causes a warning, or an error with
 * `requireNames`. Call it before the change is sent. Returns a function that takes a failed change out of the count.
 */
export function countUnnamed(step: RunningStep, call: string): () => void {
  if (step.block !== '') return () => {}
  const { unnamed } = step
  if (unnamed.length > 0) {
    if (step.requiresNames)
      throw stepError(step, `makes a second unnamed change, ${call}`, namingHint(unnamed))
    step.warn(
      'makes several unnamed changes, so it may be unable to resume if it is interrupted',
      namingHint(unnamed),
    )
  }
  unnamed.push(call)
  return () => void unnamed.splice(unnamed.lastIndexOf(call), 1)
}

/** With `requireNames`, refuses a write that a repeated step could apply twice, even if it is the step's only change. */
export function refuseRepetition(step: RunningStep, call: string): void {
  if (step.requiresNames && step.block === '')
    throw stepError(
      step,
      `makes a change that could apply twice if the step is interrupted: ${call}`,
      "Make it in the step's transaction() or backfill(). If it is safe to repeat, put it in once(name, run).",
    )
}

/** Refuses a second use of a name in one run, which the journal would mistake for a repetition of the first. */
export function reserveName(step: RunningStep, call: string, name: unknown, scope: string): void {
  if (typeof name !== 'string') throw invalidArgument(`the name of ${call}() must be a string`)
  const key = JSON.stringify([call, name, scope])
  if (step.names.has(key))
    throw stepError(
      step,
      `calls ${call}('${name}') twice`,
      'The step has already made the first call, so leave that one as it is. Give each further call its own name.',
    )
  step.names.add(key)
}

/**
 * Whether a condition has left out the call of an unclaimed entry, so that the change `name` is another one, and not that call
 * under a new name. A step whose source is unchanged has renamed nothing. But the source may only call a helper, which its
 * author may have edited. It must therefore contain the name, or the run must have read something that a condition can test.
 */
export function isLeftOut({ record, source }: RunningStep, entry: Entry, name: string): boolean {
  const nameAt = Math.max(...['"', "'", '`'].map((quote) => source.lastIndexOf(quote + name + quote)))
  const hasName = name !== '' && nameAt >= 0
  if (entry.stepDigest !== undefined)
    return entry.stepDigest === record.stepDigest && (hasName || record.conditions.hasRead)
  // Release 0.10 and earlier did not record the source. If the named call is the first of its kind there, none was left out before it.
  const call = entry.call === 'once' ? 'transaction(' : `${entry.call}(`
  const isFirstCall = hasName && source.slice(0, nameAt).split(call).length === 2
  return record.conditions.hasRead && !isFirstCall
}

/** Runs `work` unless an earlier run of the step has finished it. The record follows the work, so interrupted work repeats. */
export async function runOnce(step: RunningStep, name: string, work: () => unknown): Promise<void> {
  if (typeof work !== 'function') throw invalidArgument('once() takes a name and a function')
  reserveName(step, 'once', name, step.block)
  const { record } = step
  const block = step.block + JSON.stringify(name)
  if (record.claim((entry) => entry.call === 'once' && entry.block === block) !== undefined) {
    // The calls inside the block do not run, so the block claims their entries.
    for (const entry of record.unclaimed) if (entry.block.startsWith(block)) record.unclaimed.delete(entry)
    return
  }
  const calls = new PendingCalls()
  await calls.run(() => runningStep.run({ ...step, block, calls }, work))
  await record.save(record.append({ call: 'once', name: '', digest: '', target: null, block, isDone: true }))
}

/** Commits the callback's writes together with their record in the journal, so they apply exactly once. */
export async function runTransaction(
  step: RunningStep,
  journal: Journal,
  callback: (tx: Transaction) => unknown,
  options: StepTransactionOptions = {},
): Promise<void> {
  if (typeof callback !== 'function') throw invalidArgument('transaction() takes a function')
  checkOptions('transaction()', options, ['name', 'tenant', 'hashTag'])
  const [{ record, signal }, { name = '' }] = [step, options]
  if (name === '') countUnnamed(step, 'transaction()')
  reserveName(step, 'transaction', name, step.block)
  const own = step.block + JSON.stringify([name])
  // The entry tells a repeated step that these writes may not run again, so it must not drop and recreate their tables.
  const earlier =
    record.claim((one) => one.call === 'once' && one.block === own) ??
    (name === UNNAMED_TRANSACTION ? claimUnnamed(step) : undefined)
  const entry = earlier ?? record.append({ call: 'once', name: '', digest: '', target: null, block: own })
  await record.save(entry)
  const { block } = entry
  const idOf = (one: Entry): string => `transaction ${one.block} ${step.scope}`
  const checked: Parameters<Journal['commitOnce']>[1] = async (tx, hasCommitted) => {
    const tables = await tablesUsedBy(callback, tx)
    for (const other of record.unclaimed)
      if (
        other.index < entry.index &&
        mayBeSame(step, other, tables) &&
        !isLeftOut(step, other, name) &&
        (await hasCommitted(idOf(other)))
      )
        throw stepError(
          step,
          'has already applied a transaction without a name, and now has another transaction in its place',
          `If it is the same transaction, pass { name: '${UNNAMED_TRANSACTION}' }, and the step skips it. Put a different one after the applied one, or move it to a step of its own.`,
        )
    if (block.endsWith(UNNAMED_BLOCK)) await record.save(entry, { tables })
  }
  try {
    const hasRun = await runningStep.run({ ...step, block, isInTransaction: true }, () =>
      journal.commitOnce(idOf(entry), checked, options, signal),
    )
    if (!hasRun && name === '')
      step.warn(
        'skips its unnamed transaction, which it has already applied',
        'If you have corrected that transaction, make the correction in a new step.',
      )
  } catch (error) {
    if (earlier === undefined && !isInDoubt(error)) await Promise.allSettled([record.erase([entry])])
    throw error
  }
}

/** Whether the entry is that of an unnamed transaction in the current `once` block, or in one around it. */
function isUnnamedTransaction(step: RunningStep, { call, block }: Entry): boolean {
  return (
    call === 'once' &&
    block.endsWith(UNNAMED_BLOCK) &&
    step.block.startsWith(block.slice(0, -UNNAMED_BLOCK.length))
  )
}

/** Claims the unnamed transaction of an earlier run. Another one without a name would find the same record, so it is refused. */
function claimUnnamed(step: RunningStep): Entry | undefined {
  const entry = step.record.claim((one) => isUnnamedTransaction(step, one))
  if (entry !== undefined) reserveName(step, 'transaction', '', entry.block.slice(0, -UNNAMED_BLOCK.length))
  return entry
}

/**
 * Whether a new transaction that uses `tables` may be the unnamed one of `entry` under a new name. The code cannot show that,
 * because its author may have edited it too. Two transactions differ if they use different tables.
 */
function mayBeSame(step: RunningStep, entry: Entry, tables: readonly string[]): boolean {
  const { tables: earlier = tables } = entry
  const usesOnlyKeys = earlier.length + tables.length === 0
  return isUnnamedTransaction(step, entry) && (usesOnlyKeys || earlier.some((name) => tables.includes(name)))
}

/** Runs the callback, and returns the names of the tables that it has opened. */
async function tablesUsedBy(callback: (tx: Transaction) => unknown, tx: Transaction): Promise<string[]> {
  const names = new Set<string>()
  const table = (handle: string): unknown => {
    const opened = tx.table(handle)
    names.add(opened.name)
    return opened
  }
  await callback({ ...tx, table } as Transaction)
  return [...names]
}
