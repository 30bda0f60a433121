/**
 * The key-value state machine: the Redis data model behind the contract in `base/machine.ts`.
 *
 * Pure. A client mistake produces the same error reply on every replica. A condition that only corruption or
 * a bug can cause fails an assertion.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import { CLUSTER_VERSION_MAX } from '../../base/format-versions.ts'
import {
  COMMAND_READ_BYTES_MAX,
  type Context,
  type Done,
  type Machine,
  type MachineView,
  type Need,
  type NeedTime,
  type QueryContext,
  type Steps,
  type Walk,
  type Write,
} from '../../base/machine.ts'
import type { ShardExecutor } from '../../base/shard.ts'
import type { AtomicCommand, ClientCommand, KvCommand, TransactionCommand } from './command.ts'
import { decodeCommand, encodeCommand } from './command-codec.ts'
import { commandSlot } from './command-keys.ts'
import { BACKGROUND_BATCH_BYTES_MAX, type KvLimits, memoryLimits } from './command-limits.ts'
import { kvCommands } from './command-table.ts'
import { findCommand } from './find-command.ts'
import { maintain, waitingWork } from './maintenance.ts'
import { listMessages, readHead, removeMessages } from './outbox/bucket-steps.ts'
import { carriedCommands, type OutboxCommand, type OutboxStep, type StepOf } from './outbox/outbox-command.ts'
import { checkCommands, deliverMessages, forgetReplies } from './outbox/queue-steps.ts'
import { partitionOf, VERSION_COUNTER_KEY } from './record-keys.ts'
import type { Reply } from './reply.ts'
import { executeOnce } from './sessions/session.ts'
import { executeShard, noShards, queryShard } from './shards.ts'
import { takeStep } from './slots/move-slots.ts'
import { outOfScope, withoutSlots } from './slots/out-of-scope.ts'
import { recoverGroup } from './slots/recover-group.ts'
import { scopeOf } from './slots/scope.ts'
import { KvTransaction, type Walks } from './transaction.ts'
import { executeAtomic } from './transactions/execute-atomic.ts'
import { executeStaged } from './transactions/execute-transaction.ts'
import { splitCommand } from './transactions/split-command.ts'
import type { MissPolicy } from './transactions/staged-run.ts'
import { VALUE_BYTES_MAX, valueLimitOf } from './value-limit.ts'

export const KV_MACHINE_VERSION = CLUSTER_VERSION_MAX

export type KvMachineOptions = {
  /**
   * This node's value size limit for queries (DUMP, LCS). `VALUE_BYTES_MAX` is both the default and the maximum. Write
   * commands carry their own limit.
   */
  readonly maxValueBytes?: number
  /** The value size limit for version-1 entries, which do not carry one. It must be equal on all replicas and in every replay. */
  readonly v1MaxValueBytes?: () => number
  /**
   * The read limit of one command. Override it only in tests, because it affects apply results. Defaults to
   * `COMMAND_READ_BYTES_MAX`.
   */
  readonly readBytesMax?: number
  /** The byte limit of one read batch. Override it only in tests, because it affects apply results. Defaults to 32 MiB. */
  readonly batchBytesMax?: number
  /** Absent: the group has no shards. */
  readonly shards?: ShardExecutor
}

type DeliveryCommand = OutboxCommand & { readonly step: StepOf<'deliver'> }
type SteppedCommand = ClientCommand | TransactionCommand | DeliveryCommand

const READ_BATCH_BYTES_MAX = 32 * 1024 * 1024

/**
 * A transaction with at least this many commands runs in steps. A shorter one runs in a single step, unless one of its
 * commands is large.
 */
const STEPPED_COMMANDS_MIN = 128

const OMITTING_VALUES: ReadonlySet<ByteString> = new Set(
  'keys scan holdfast.scan randomkey exists touch type strlen ttl pttl expiretime pexpiretime holdfast.revisions hkeys hexists hstrlen'.split(
    ' ',
  ),
)

const NO_WRITES: readonly Write[] = []

export function createKvMachine(options: KvMachineOptions = {}): Machine<KvCommand, Reply> {
  const { shards = noShards, v1MaxValueBytes = () => VALUE_BYTES_MAX } = options
  const limits: KvLimits = {
    maxValueBytes: options.maxValueBytes ?? VALUE_BYTES_MAX,
    readBytesMax: options.readBytesMax ?? COMMAND_READ_BYTES_MAX,
    batchBytesMax: options.batchBytesMax ?? READ_BATCH_BYTES_MAX,
  }
  assert(limits.maxValueBytes > 0 && limits.maxValueBytes <= VALUE_BYTES_MAX)
  const defaultLimits = { ...limits, maxValueBytes: VALUE_BYTES_MAX }
  // Expiry and the outbox are exempt from the read limit: they bound their own batches, and must never be refused.
  const expiryLimits = { ...defaultLimits, readBytesMax: Number.POSITIVE_INFINITY }
  const backgroundBytesMax = Math.min(limits.batchBytesMax, BACKGROUND_BATCH_BYTES_MAX)
  const applyLimits = (command: KvCommand, { machineVersion, memoryBytesMax }: Context): KvLimits => {
    if (command.kind === 'outbox') return expiryLimits
    if (!isFromClient(command) && machineVersion >= FEATURE_VERSIONS.smallBatches)
      return {
        ...(command.kind === 'expireDue' ? expiryLimits : defaultLimits),
        batchBytesMax: backgroundBytesMax,
      }
    if (command.kind === 'expireDue') return expiryLimits
    const maxValueBytes =
      machineVersion < FEATURE_VERSIONS.valueLimit ? v1MaxValueBytes() : valueLimitOf(command)
    const fixed = maxValueBytes === undefined ? defaultLimits : { ...limits, maxValueBytes }
    // The leader has checked the effects of a script, and may reuse their outcome.
    const isLimited =
      command.kind === 'client' || (command.kind === 'transaction' && command.script === undefined)
    if (memoryBytesMax === undefined || !isLimited) return fixed
    const { readBytesMax, batchBytesMax } = fixed
    return {
      maxValueBytes: fixed.maxValueBytes,
      readBytesMax,
      batchBytesMax,
      memory: memoryLimits(memoryBytesMax),
    }
  }
  return {
    version: KV_MACHINE_VERSION,
    partitionOf,
    encode: encodeCommand,
    decode: decodeCommand,
    execute: (view, command, context) =>
      execute(view, command, context, applyLimits(command, context), shards),
    executeInSteps: (view, command, context) =>
      (isFromClient(command) || isDelivery(command)) &&
      isLarge(command, context) &&
      isInScope(command, context) &&
      reusedOutcome(view, command, context) === null
        ? stepsOf(view, command, context, applyLimits(command, context), 'resumed', shards)
        : null,
    hasDivisibleWrites: isFromClient,
    omitsValues: (command) =>
      command.kind === 'client' && OMITTING_VALUES.has(withoutSlots(command.args)[0] as ByteString),
    onlyDeletes,
    query: (view, command, context) => query(view, command, context, limits, shards),
  }
}

function execute(
  view: MachineView,
  command: KvCommand,
  context: Context,
  limits: KvLimits,
  shards: ShardExecutor,
): Done<Reply> | Need {
  if (context.machineVersion > KV_MACHINE_VERSION)
    assert.fail(`machine version ${context.machineVersion} is unknown`)
  if (command.kind === 'requireVersion')
    return { kind: 'done', reply: context.machineVersion, writes: NO_WRITES, clearsData: false }
  const transaction = new KvTransaction(view, context, context.timeMs, limits, 'none', databaseOf(command))
  const refusal = transaction.scope === null ? null : outOfScope(transaction.scope, command)
  if (refusal !== null) return { kind: 'done', reply: refusal, writes: NO_WRITES, clearsData: false }
  if (
    command.kind === 'transaction' ||
    isDelivery(command) ||
    (command.kind === 'client' && isLarge(command, context))
  )
    return (
      reusedOutcome(view, command, context) ??
      untilNeed(stepsOf(view, command, context, limits, 'restarted', shards))
    )
  const reply = carryOut(transaction, command, shards)
  if (transaction.isWaiting) return transaction.need()
  assert(reply !== undefined, 'a command stopped although nothing was missing')
  const writes = transaction.finish()
  if (writes === undefined) return transaction.need()
  return transaction.done(reply, writes)
}

function stepsOf(
  view: MachineView,
  command: SteppedCommand,
  context: Context,
  limits: KvLimits,
  policy: MissPolicy,
  shards: ShardExecutor,
): Steps<Done<Reply>> {
  if (command.kind === 'outbox') return deliverMessages(view, command.step, context, limits, policy)
  return command.kind === 'transaction' && command.atomic !== undefined
    ? executeAtomic(view, command as AtomicCommand, context, limits, policy, shards)
    : executeStaged(view, command, context, limits, policy)
}

function isFromClient(command: KvCommand): command is ClientCommand | TransactionCommand {
  return command.kind === 'client' || command.kind === 'transaction'
}

function isDelivery(command: KvCommand): command is DeliveryCommand {
  return command.kind === 'outbox' && command.step.kind === 'deliver'
}

function isLarge(command: SteppedCommand, { machineVersion }: Context): boolean {
  if (command.kind === 'outbox') return carriedCommands(command.step).length >= STEPPED_COMMANDS_MIN
  if (command.kind === 'client') return splitCommand(command.args, machineVersion) !== null
  const { commands } = command
  return (
    commands.length >= STEPPED_COMMANDS_MIN ||
    commands.some((args) => splitCommand(args, machineVersion) !== null)
  )
}

function isInScope(command: KvCommand, { scope }: Context): boolean {
  const served = scopeOf(scope)
  return served === null || outOfScope(served, command) === null
}

function untilNeed(steps: Steps<Done<Reply>>): Done<Reply> | Need {
  for (;;) {
    const { value } = steps.next()
    if (value !== null) return value
  }
}

function databaseOf(command: KvCommand): number {
  return command.kind === 'client' ? (command.database ?? 0) : 0
}

function carryOut(
  transaction: KvTransaction,
  command: Exclude<KvCommand, { readonly kind: 'transaction' | 'requireVersion' }>,
  shards: ShardExecutor,
): Reply | undefined {
  if (command.kind === 'client') return executeClient(transaction, command)
  if (command.kind === 'shard') return executeShard(transaction, command, shards)
  if (command.kind === 'outbox') return takeOutboxStep(transaction, command.step)
  if (command.kind === 'recoverGroup') return recoverGroup(transaction, command)
  return 'limit' in command || command.kind === 'advanceTime'
    ? maintain(transaction, command)
    : takeStep(transaction, command)
}

function takeOutboxStep(transaction: KvTransaction, step: OutboxStep): Reply | undefined {
  assert(step.kind !== 'deliver', 'a delivery runs on staged state')
  if (step.kind === 'list') return listMessages(transaction, step)
  if (step.kind === 'readFence') return readHead(transaction, step.lane).fence
  if (step.kind === 'remove') return removeMessages(transaction, step)
  return step.kind === 'check' ? checkCommands(transaction, step) : forgetReplies(transaction, step)
}

function executeClient(transaction: KvTransaction, command: ClientCommand): Reply | undefined {
  const args = withoutSlots(command.args)
  const spec = findCommand(kvCommands, args)
  if ('kind' in spec) return spec
  if (command.session === null) return transaction.accept(spec.execute(transaction, args))
  const slot = commandSlot(spec.info, args)
  return executeOnce(transaction, command.session, slot, () =>
    transaction.accept(spec.execute(transaction, args)),
  )
}

function query(
  view: MachineView,
  command: KvCommand,
  context: QueryContext,
  limits: KvLimits,
  shards: ShardExecutor,
  walks: Walks = 'long',
): Done<Reply> | Need | NeedTime | Walk<Reply> {
  const transaction = new KvTransaction(view, context, context.clockMs, limits, walks, databaseOf(command))
  const refusal = transaction.scope === null ? null : outOfScope(transaction.scope, command)
  const reply = refusal ?? ask(transaction, command, context.clockMs, shards)
  // A few large records exceeded the read limit. Retry the query as an incremental read (`Walk`), if the command supports that.
  if (transaction.needsTooMuch && walks === 'long')
    return query(view, command, context, limits, shards, 'all')
  if (transaction.isWaiting) return transaction.need()
  if (transaction.needTimeMs > context.timeMs) return { kind: 'needTime', timeMs: transaction.needTimeMs }
  const walk = transaction.walk()
  if (walk !== null) return walk
  assert(reply !== undefined, 'a query stopped although nothing was missing')
  return { kind: 'done', reply, writes: NO_WRITES, clearsData: false }
}

function ask(
  transaction: KvTransaction,
  command: KvCommand,
  clockMs: number,
  shards: ShardExecutor,
): Reply | undefined {
  if (command.kind === 'client') return queryClient(transaction, withoutSlots(command.args))
  if (command.kind === 'shard') return queryShard(transaction, command, shards)
  if (command.kind === 'outbox') return transaction.accept(takeOutboxStep(transaction, command.step))
  assert('limit' in command || command.kind === 'advanceTime', 'a query must not change the state')
  return waitingWork(transaction, command, clockMs)
}

function queryClient(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const spec = findCommand(kvCommands, args)
  if ('kind' in spec) return spec
  assert(!spec.info.flags.includes('write'), 'a query must not write')
  return transaction.accept(spec.execute(transaction, args))
}

/**
 * Lets the leader reuse the writes that it computed while running a script, instead of executing them again when it applies
 * the entry.
 * Returns the precomputed outcome, or null if the command must be executed. Every change of a key advances the version
 * counter, so comparing the counter ensures that the outcome is used only on the state that the script ran on, and not, for
 * example, in the applier's look-ahead.
 */
function reusedOutcome(view: MachineView, command: KvCommand, context: Context): Done<Reply> | null {
  if (command.kind !== 'transaction' || command.script?.outcome === undefined) return null
  const { counter, writes, clearsData, events } = command.script.outcome
  if (view.get(VERSION_COUNTER_KEY) !== counter) return null
  const { reply } = command.script
  return { kind: 'done', reply, writes, clearsData, events: context.wantsEvents === true ? events : [] }
}

function onlyDeletes(command: KvCommand): boolean {
  const isDeletion = ([name]: readonly ByteString[]): boolean => name === 'del' || name === 'unlink'
  if (command.kind === 'client') return isDeletion(command.args)
  return command.kind === 'transaction' && command.commands.length > 0 && command.commands.every(isDeletion)
}
