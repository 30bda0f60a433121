/**
 * Intercepts the calls that a migration step makes, so that a repeated step skips the changes that it has applied. Most are
 * idempotent, but a sequence is not: "drop a, rename b to a" would drop both.
 */
import type { FieldHistory } from '../../api/operations/schema/alter-operations.ts'
import type { Operations } from '../../api/operations/table.ts'
import type { RowChange } from '../../api/operations/write-operations.ts'
import { sha256Hex } from '../../base/checksum.ts'
import { toWideJson } from '../../base/json/wide-json.ts'
import { hasCode } from '../queues/queue-calls.ts'
import type { Transport } from '../transport.ts'
import { creates, isRedoable, isReset } from './row-calls.ts'
import { currentStep, type RunningStep } from './running-step.ts'
import { DESTRUCTIVE, DISPLACING, type Entry, isInDoubt, type StepRecord } from './step-record.ts'

type Caller = Pick<Transport, 'call'>
type Operation = keyof Operations
type Send = (operation: Operation, ...args: unknown[]) => Promise<unknown>

/** Their entries do not cover a collection that has been created again. */
const SCHEMA_CHANGES: readonly Operation[] = [
  'create',
  'createIndex',
  'createUnique',
  'retireIndex',
  'dropIndex',
  'addField',
  'dropField',
  'renameField',
  'alterField',
  'setExpiry',
]
/** A step may revert these when it fails, so they are repeated for as long as their collections keep their names. */
const SWITCHES: readonly Operation[] = ['load', 'release', 'setAlias', 'dropAlias']
const RECORDED: readonly Operation[] = [
  ...SCHEMA_CHANGES,
  ...SWITCHES,
  'drop',
  'rename',
  'backup',
  'snapshots.create',
  'snapshots.drop',
  'snapshots.pin',
  'snapshots.unpin',
  'snapshots.startRestore',
  'snapshots.cancel',
]
const READS: readonly Operation[] = [
  'get',
  'query',
  'page',
  'scan',
  'count',
  'countBy',
  'aggregate',
  'search',
  'hybridSearch',
  'explain',
  'listIndexes',
  'browse.describe',
  'snapshots.list',
  'snapshots.describe',
]

/** Null if the collection does not exist or cannot be described, or the node predates schema changes. */
export async function historyOf(transport: Caller, collection: string): Promise<FieldHistory | null> {
  try {
    return await transport.call('fieldHistory', collection)
  } catch (error) {
    if (['collectionNotFound', 'unimplemented', 'permissionDenied'].some((code) => hasCode(error, code)))
      return null
    throw error
  }
}

export async function targetOf(transport: Caller, name: string): Promise<number | null> {
  return name === '' ? null : ((await historyOf(transport, name))?.createdMs ?? null)
}

/** Replaces `call` of the transport. */
export function recordSteps<Given extends Caller>(transport: Given): Given {
  const inner = { call: transport.call.bind(transport) }
  const call: Send = (operation, ...args) => {
    const step = currentStep()
    if (step === undefined || operation === 'wait') return (inner.call as Send)(operation, ...args)
    return step.calls.track(callInStep(step, inner, operation, args))
  }
  return Object.assign(transport, { call })
}

function callInStep(
  step: RunningStep,
  transport: Caller,
  operation: Operation,
  args: unknown[],
): Promise<unknown> {
  if (RECORDED.includes(operation)) return callRecorded(step, transport, operation, args)
  const [{ rows, block }, call, [first, ...rest]] = [step, transport.call as Send, args]
  const send = (): Promise<unknown> => call(operation, ...args)
  if (READS.includes(operation))
    return rows.read(block, operation, first as string, (name) => call(operation, name, ...rest))
  if (operation === 'change') return rows.write(block, first as RowChange, send)
  if (operation === 'write') return rows.write(block, [args[1], first, args[2]] as unknown as RowChange, send)
  if (operation === 'update' || operation === 'delete')
    return rows.write(block, [operation === 'update' ? 'Update' : 'Delete', first as string, []], send)
  if (operation === 'readAt') rows.touched.add(args[2] as string)
  const statements = statementsOf(operation, args)
  for (const [, name] of statements) rows.touched.add(name)
  return rows.commit(
    statements.flatMap(([method, name]) => (method === 'Query' ? [] : name)),
    send,
  )
}

function statementsOf(
  operation: Operation,
  args: unknown[],
): readonly (readonly [string, string, ...unknown[]])[] {
  if (operation === 'commit') return (args as Parameters<Operations['commit']>)[2]
  if (operation === 'transact')
    return (args as Parameters<Operations['transact']>)[2].map(([statement]) => statement)
  return []
}

async function callRecorded(
  step: RunningStep,
  transport: Caller,
  call: Operation,
  args: unknown[],
): Promise<unknown> {
  const { record, rows, block } = step
  const [name = '', to = ''] = args.filter((one) => typeof one === 'string')
  // The digest covers the arguments, so a failed step can be edited.
  const digest = sha256Hex(new TextEncoder().encode(toWideJson(args)))
  const isSame = (entry: Entry): boolean => entry.call === call && entry.digest === digest
  const earlier = record.claim(isSame)
  const supersedes =
    earlier?.supersedes ?? (DESTRUCTIVE.includes(call) ? rows.supersededBy(call, name) : undefined)
  const entry = earlier ?? record.append({ call, name, to, digest, block, target: null })
  const marker = SCHEMA_CHANGES.includes(call)
    ? `${call} ${digest} ${record.entries.filter(isSame).indexOf(entry) + 1} ${step.scope}`
    : null
  const target = await targetOf(transport, name)
  if (marker !== null && target !== null && (await record.store.has(`${marker} ${target}`)))
    return entry.isDone
      ? undefined
      : record.save(entry, { isDone: true, ...(earlier === undefined && { target, supersedes }) })
  if (earlier !== undefined && (await isApplied(transport, record, entry, target))) return entry.result
  step.signal.throwIfAborted()
  const isNew = target === null || (earlier !== undefined && creates(earlier, name))
  const resets = isReset(record, entry)
  const obsolete = resets
    ? record.after(entry).filter((later) => later.name === name)
    : revertedBy(record, entry, args)
  if (earlier === undefined && supersedes !== undefined && obsolete.length === 0) rows.refuseAfterSkips(entry)
  await record.save(entry, resets ? {} : { target: isNew ? null : target, supersedes, isDone: false })
  // In a step, `create` also restores the indexes that an earlier step has dropped.
  const result = await (transport.call as Send)(call, ...args, ...(call === 'create' ? [true] : [])).catch(
    async (error: unknown) => {
      // If this fails, the next run checks whether the call was applied.
      if (earlier === undefined && !isInDoubt(error)) await Promise.allSettled([record.erase([entry])])
      throw error
    },
  )
  if (target === null && creates(entry, name)) rows.rewritten.add(name)
  if (marker !== null) await record.store.add(`${marker} ${target ?? (await targetOf(transport, name)) ?? 0}`)
  if (obsolete.length > 0) await record.erase(resets ? obsolete : [...obsolete, entry])
  else await record.save(entry, { isDone: true, result: marker === null ? result : undefined })
  return result
}

/** `target` is the collection that has the entry's name now. Also recovers the result of a call whose reply was lost. */
export async function isApplied(
  transport: Caller,
  record: StepRecord,
  entry: Entry,
  target: number | null,
): Promise<boolean> {
  const { name, to = '', isDone = false } = entry
  const call = entry.call as Operation
  if (SCHEMA_CHANGES.includes(call)) return isDone && record.isDisplaced(entry)
  if (SWITCHES.includes(call))
    return record
      .after(entry)
      .some(
        (later) =>
          ['drop', 'rename'].includes(later.call) &&
          [later.name, later.to].some((one) => one && (one === name || one === to)),
      )
  if (call === 'snapshots.startRestore' && !(isDone && record.isDisplaced(entry))) {
    const jobs = (await transport.call('snapshots.jobs')).filter(({ collection }) => collection === name)
    const job = jobs.toSorted((left, right) => left.id - right.id).at(-1)
    entry.result = job?.id
    return (
      entry.target === null &&
      job !== undefined &&
      job.state !== 'Failed' &&
      (job.state !== 'Completed' || target !== null)
    )
  }
  if (isDone) return !isReset(record, entry)
  if (call === 'snapshots.create') {
    entry.result = (await transport.call('snapshots.list', name)).find((snapshot) => snapshot.name === to)
    entry.isDone = entry.result !== undefined
  } else if (DISPLACING.includes(call) && entry.target !== null)
    // With `keepAlias`, the old name still resolves.
    entry.isDone =
      target !== entry.target ||
      (call === 'rename' &&
        name in (await transport.call('aliases')) &&
        (await targetOf(transport, to)) === target)
  if (entry.isDone === true) await record.save(entry)
  return entry.isDone === true
}

/** The entries whose effect the call removes, as a `finally` block does with a scratch table. The next run makes those calls again. */
function revertedBy(record: StepRecord, entry: Entry, [pin]: unknown[]): Entry[] {
  const { call, name, to } = entry
  const first = record.entries.findLast((one) => {
    if (one.index >= entry.index) return false
    if (call === 'drop') return creates(one, name)
    if (call === 'rename') return one.call === call && one.name === to && one.to === name
    if (call === 'snapshots.drop')
      return one.call === 'snapshots.create' && one.name === name && one.to === to
    return call === 'snapshots.unpin' && one.call === 'snapshots.pin' && one.result === pin
  })
  if (first === undefined || !isRedoable(record, first)) return []
  return [
    first,
    ...record.after(first).filter((one) => call === 'drop' && one.name === name && one !== entry),
  ]
}
