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
import { isInDoubt } from './step-record.ts'

const NAMING_HINT =
  'Name each further change: pass a name to backfill() or transaction(), a key to rebuild(), and put other calls in once(name, run). If no database has run them yet, you can move them to steps of their own instead.'

/**
 * Counts a change that has no name, unless a `once` block names it. The second one causes a warning, or an error with
 * `requireNames`. Call it before the change is sent. Returns a function that takes a failed change out of the count.
 */
export function countUnnamed(step: RunningStep, call: string): () => void {
  if (step.block !== '') return () => {}
  if (step.unnamed.count > 0) {
    if (step.requiresNames) throw stepError(step, `makes a second unnamed change, ${call}`, NAMING_HINT)
    step.warn(
      'makes several unnamed changes, so it may be unable to resume if it is interrupted',
      NAMING_HINT,
    )
  }
  step.unnamed.count += 1
  return () => void step.unnamed.count--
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
    throw stepError(step, `calls ${call}('${name}') twice`, 'Give each call its own name.')
  step.names.add(key)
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
  reserveName(step, 'transaction', name, step.block)
  if (name === '') countUnnamed(step, 'transaction()')
  const block = step.block + JSON.stringify([name])
  // The entry tells a repeated step that these writes may not run again, so it must not drop and recreate their tables.
  const earlier = record.claim((one) => one.call === 'once' && one.block === block)
  const entry = earlier ?? record.append({ call: 'once', name: '', digest: '', target: null, block })
  await record.save(entry)
  const id = `transaction ${block} ${step.scope}`
  try {
    await runningStep.run({ ...step, block }, () => journal.commitOnce(id, callback, options, signal))
  } catch (error) {
    if (earlier === undefined && !isInDoubt(error)) await Promise.allSettled([record.erase([entry])])
    throw error
  }
}
