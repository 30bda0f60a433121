/**
 * MULTI … EXEC as one log entry: checks the watched keys, then runs the commands in order, each on the writes
 * of the earlier ones. The writes take effect atomically (docs/internals/design/watch.md).
 *
 * A single command that runs in parts (parts.ts) takes the same path.
 */
import assert from 'node:assert/strict'
import { type Context, type Done, type MachineView, type Need, type Steps } from '../../../base/machine.ts'
import type { ClientCommand, TransactionCommand, WatchedKey } from '../command.ts'
import { transactionSlot } from '../command-keys.ts'
import { type KvLimits, MEMORY_LIMIT_EXCEEDED } from '../command-limits.ts'
import { kvCommands } from '../command-table.ts'
import { TOO_MUCH_READ } from '../errors.ts'
import { error, isError, NIL_ARRAY, type Reply } from '../reply.ts'
import { replyBytes } from '../reply-size.ts'
import { beginDedupSession, type DedupVerdict, finishDedupSession } from '../sessions/session.ts'
import { type KeyEntry, KvTransaction } from '../transaction.ts'
import { type CommandList, type MissPolicy, READ_LIMIT_EXCEEDED, StagedRun } from './staged-run.ts'

/** Limits the total reply size, because the replies are stored for deduplication and sent in one message. */
export const TRANSACTION_REPLY_BYTES_MAX = 128 * 1024 * 1024

export const REPLY_TOO_LARGE = error(
  `ERR the replies of the transaction exceed ${TRANSACTION_REPLY_BYTES_MAX} bytes, nothing was executed: ` +
    'read less in one transaction',
)

type StagedCommand = TransactionCommand | ClientCommand

export function* executeStaged(
  view: MachineView,
  command: StagedCommand,
  context: Context,
  limits: KvLimits,
  policy: MissPolicy,
): Steps<Done<Reply>> {
  const list = commandListOf(command, context)
  const run = new StagedRun(view, list, context, limits, policy)
  for (;;) {
    // The outer transaction handles the session and the watched keys.
    const outer = new KvTransaction(view, context, context.timeMs, limits)
    const verdict = openSession(outer, command, list)
    if (verdict?.kind === 'answer') return finish(outer, verdict.reply, null)
    const mayRun = command.kind === 'client' || areUntouched(outer, command.watches)
    const tooMuch = outer.accept(undefined)
    if (tooMuch !== undefined && !outer.isWaiting) return refuseWatches(outer, verdict, tooMuch)
    const lastRevision = outer.lastRevision()
    if (lastRevision !== undefined) run.staged.beginVersionsAfter(lastRevision)
    if (outer.isWaiting) {
      yield mayRun === false ? outer.need() : joinNeeds(outer.need(), run.speculate(0))
      continue
    }
    const reply = mayRun === true ? yield* runCommands(run, command) : NIL_ARRAY
    const hasRun = mayRun === true && !isError(reply)
    const answer =
      hasRun && command.kind === 'transaction' && command.script !== undefined ? command.script.reply : reply
    if (verdict?.kind === 'execute') finishDedupSession(outer, verdict.session, answer)
    return finish(outer, answer, hasRun ? run : null)
  }
}

export function commandListOf(command: StagedCommand, { seed }: Context): CommandList {
  if (command.kind === 'transaction') return { ...command, seedOf: (ordinal) => stepSeed(seed, ordinal) }
  return { commands: [command.args], databases: [command.database ?? 0], seedOf: () => seed }
}

/** Returns undefined if the command has no session tag, or if the session record is not in memory. */
function openSession(
  outer: KvTransaction,
  command: StagedCommand,
  list: CommandList,
): DedupVerdict | undefined {
  if (command.session === null) return undefined
  const { script, watches = [] } = command.kind === 'transaction' ? command : {}
  const slot = script?.slot ?? transactionSlot(watches, list.commands, (name) => kvCommands.get(name)?.info)
  return beginDedupSession(outer, command.session, slot)
}

/** An error result means that none of the writes may be applied. An atomic commit stops at the first command that fails. */
export function* runCommands(run: StagedRun, command: StagedCommand): Steps<Reply> {
  if (command.kind === 'client') return yield* run.execute(0)
  const replies: Reply[] = []
  let bytes = 0
  for (let ordinal = 0; ordinal < command.commands.length; ordinal++) {
    const reply = yield* run.execute(ordinal)
    if (reply === READ_LIMIT_EXCEEDED) return TOO_MUCH_READ
    if (reply === MEMORY_LIMIT_EXCEEDED) return reply
    bytes += replyBytes(reply)
    const excess = run.writeExcess(run.staged, bytes)
    if (excess !== null) return excess
    if (bytes > TRANSACTION_REPLY_BYTES_MAX) return REPLY_TOO_LARGE
    replies.push(reply)
    if (command.atomic !== undefined && isError(reply)) break
    yield null
  }
  return replies
}

/** Ends a command whose watched keys exceed a read limit. */
export function refuseWatches(
  outer: KvTransaction,
  verdict: DedupVerdict | undefined,
  reply: Reply,
): Done<Reply> {
  // The memory limit differs between entries, so a delayed duplicate could otherwise be executed after the refusal.
  if (reply === MEMORY_LIMIT_EXCEEDED && verdict?.kind === 'execute')
    finishDedupSession(outer, verdict.session, reply)
  return finish(outer, reply, null)
}

export function finish(outer: KvTransaction, reply: Reply, run: StagedRun | null): Done<Reply> {
  const around = outer.finish() ?? assert.fail('the session needs no further reads')
  if (run === null) return { kind: 'done', reply, writes: around, clearsData: false }
  const { staged, events } = run
  return { kind: 'done', reply, writes: staged.writes.concat(around), clearsData: staged.clearsData, events }
}

/** Whether all watched keys are unchanged. Returns undefined after a cache miss. */
function areUntouched(outer: KvTransaction, watches: readonly WatchedKey[]): boolean | undefined {
  const entries = watches.map(({ key, database }) => outer.open(key, database))
  if (!entries.every((entry) => entry !== undefined)) return undefined
  return entries.every((entry, at) => isUntouched(outer, entry, (watches[at] as WatchedKey).revision))
}

export function isUntouched(outer: KvTransaction, entry: KeyEntry, revision: number): boolean {
  return !outer.isDue(entry) && entry.revision === revision
}

export function joinNeeds(left: Need, right: Need): Need {
  const keys = new Set([...left.keys, ...right.keys])
  return { kind: 'need', keys: [...keys], ranges: [...left.ranges, ...right.ranges] }
}

/** Gives each command of a transaction a different random seed. */
export function stepSeed(seed: number, ordinal: number): number {
  const mixed = Math.imul((seed ^ Math.imul(ordinal + 1, 0x9e37_79b1)) >>> 0, 0x85eb_ca6b)
  return (mixed ^ (mixed >>> 15)) >>> 0
}
