/**
 * Intercepts the calls that a step makes through a `Database`. A plain write has no record, so a repeated step would apply it
 * again: it is refused before it is sent. A schema call is recorded (schema-calls.ts). Any other call passes unchanged.
 */
import type { Operations } from '../../api/operations/table.ts'
import { INHERITED_CONTEXT, isWrite } from '../transactions/outside-calls.ts'
import type { Transport } from '../transport.ts'
import { type RunningStep, stopStep } from './running-step.ts'
import { callRecorded, isRecorded, type Send } from './schema-calls.ts'

const WRITES = {
  rows: [
    'writes rows',
    'Write them through tx in transaction((tx) => tx.table(name).insert(rows)), or return the new values from backfill(table, change).',
  ],
  keys: [
    'writes a key or a queue',
    'Write it through tx in transaction((tx) => tx.keys.set(key, value)), and add a job with tx.enqueue(). Configure a queue outside migrate().',
  ],
  commit: [
    'commits writes with db.transaction() or db.atomic()',
    'Make them through tx in transaction(async (tx) => { … }).',
  ],
} as const

/** Makes a call of a running step through `send`. */
export function callInStep(
  step: RunningStep,
  send: Send,
  operation: keyof Operations,
  args: unknown[],
): Promise<unknown> {
  if (operation === 'wait') return send(operation, ...args)
  const transport = { call: send as Transport['call'] }
  return (
    refuseInStep(step, operation, args) ??
    step.calls.track(
      isRecorded(operation) ? callRecorded(step, transport, operation, args) : send(operation, ...args),
    )
  )
}

/** Returns a rejection if a step is running and the call is a plain write, and otherwise null. */
export function refuseInStep(
  step: RunningStep | undefined,
  operation: keyof Operations,
  args: unknown[],
): Promise<never> | null {
  const write = step === undefined ? null : writeOf(operation, args)
  return step === undefined || write === null ? null : refuse(step, write)
}

/** Returns the kind of write that a call makes, or null. */
function writeOf(operation: keyof Operations, args: unknown[]): keyof typeof WRITES | null {
  if (!isWrite(operation, args)) return null
  if (operation === 'commit' || operation === 'transact') return 'commit'
  return operation === 'command' || operation === 'transaction' ? 'keys' : 'rows'
}

function refuse(step: RunningStep, write: keyof typeof WRITES): Promise<never> {
  const [problem, remedy] = WRITES[write]
  return Promise.reject(
    stopStep(
      step,
      `${problem} outside its transaction() and backfill(), so an interruption would repeat the write; write through tx, or wrap the call in db.outside() if it is independent or has only inherited the step's async context`,
      `${remedy} The step receives these functions: run({ transaction, backfill }). ${INHERITED_CONTEXT} If release 0.11.0 has begun this step, finish it with that release first, on a backup from before the upgrade.`,
    ),
  )
}
