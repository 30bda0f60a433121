/**
 * Sends an atomic commit (kv/transactions/execute-atomic.ts) to the group that owns all of its slots.
 *
 * Failure model: rejects with a `StorageError`. Nothing was written unless it is `outcomeUnknown`.
 */

import { isBucketSlot, slotOfShard } from '../../base/buckets.ts'
import { storageError } from '../../base/errors/errors.ts'
import type { AtomicCommand, DedupTag, KvCommand, ShardStep, WatchedKey } from '../../kv/command.ts'
import type { OutboxPart } from '../../kv/outbox/outbox-command.ts'
import { type ErrorReply, isError, type Reply } from '../../kv/reply.ts'
import { SESSION_OVERTAKEN } from '../../kv/sessions/ordered-session.ts'
import { slotOf } from '../../kv/slot.ts'
import { slotsOfCommand } from '../../kv/slots/command-slots.ts'
import { isOutOfScope } from '../../kv/slots/out-of-scope.ts'
import { type AtomicOutcome, outcomeOfReply } from '../../kv/transactions/atomic-outcome.ts'
import type { ParsedCommand, ReservedPosition } from '../../redis/data-request.ts'
import { failureOfReply } from '../redis/failure-reply.ts'
import { CROSS_SLOT } from '../redis/request-route.ts'
import type { ShardRouter } from './shard-router.ts'

export type Commit = {
  readonly checks: readonly WatchedKey[]
  /** At most one for each shard. A retry under the same `tag` must name the same first shard. */
  readonly shards: readonly ShardStep[]
  readonly commands: readonly Pick<ParsedCommand, 'info' | 'args' | 'database'>[]
  /**
   * The client's request ID. All attempts reuse it, so the deduplication session does not store a shard's refusal as the
   * reply.
   */
  readonly tag: DedupTag | null
  /** If set, the commit is submitted there, in the order of its connection. */
  readonly position?: ReservedPosition | undefined
  /** The checks and commands that this attempt omits. They still choose the group and the slot of the session. */
  readonly omits?: 'commands' | 'keys' | undefined
  /** The commands that this attempt runs, if not all. The others still choose the group and the slot of the session. */
  readonly kept?: Commit['commands'] | undefined
  /** It consists of several commits of one handle (docs/internals/design/collections/atomic-commits.md#group-commit). */
  readonly isGroup?: boolean | undefined
  /** The outcome is `split`, unless an earlier attempt was applied. */
  readonly mustSplit?: boolean
  /** Its buckets are among those of `shards`. */
  readonly outbox?: OutboxPart | undefined
}

export type CommitOutcome =
  | Exclude<AtomicOutcome, { readonly kind: 'fenced' }>
  /** The commit exceeds a limit of transactions, was overtaken in its session, or reached a node that is loading. */
  | ErrorReply
  /** No single group owns all the slots. The commit was not applied, and never will be. */
  | { readonly kind: 'split' }

type Router = Pick<ShardRouter, 'send' | 'throttle'> & Partial<Pick<ShardRouter, 'ordersAllSlots'>>

export async function sendCommit(
  router: Router,
  {
    checks,
    shards,
    commands: all,
    tag,
    position,
    omits,
    kept = all,
    isGroup,
    mustSplit = false,
    outbox,
  }: Commit,
): Promise<CommitOutcome> {
  const slots = new Set<number>(checks.map(({ key }) => slotOf(key)))
  for (const { info, args } of all) for (const slot of slotsOfCommand(info, args)) slots.add(slot)
  for (const { shard } of shards) slots.add(slotOfShard(shard))
  // The session must move with the data, so it is kept in the slot of the first key or shard.
  const [slot = 0] = slots
  const commands = omits === undefined ? kept : []
  const databases = commands.map(({ database = 0 }) => database)
  // A session in the first member's slot would not order the other members among the writes to their own slots.
  const losesOrder =
    isGroup === true && tag !== null && slots.size > 1 && router.ordersAllSlots?.(slots) !== true
  const orderedSlots = losesOrder ? otherSessionSlots(router, [...slots]) : null
  const command: AtomicCommand = {
    kind: 'transaction',
    watches: omits === 'keys' ? [] : checks,
    commands: commands.map(({ args }) => args),
    ...(databases.some((database) => database !== 0) ? { databases } : {}),
    session: tag,
    atomic: {
      slot,
      shards,
      reusesTag: tag !== null,
      ...(outbox && { outbox }),
      ...(orderedSlots && { orderedSlots }),
    },
  }
  const sent =
    (losesOrder && orderedSlots === null) || mustSplit
      ? ({ kind: 'split', command } as const)
      : await (position === undefined
          ? router.send([...slots.add(slot)], command, false)
          : sendAt(position, command, commands))
  if (sent.kind === 'reply') {
    const outcome = interpret(sent.reply)
    if (outcome.kind === 'committed') await router.throttle(command)
    return outcome
  }
  const { session } = sent.command as AtomicCommand
  if (session === null) return { kind: 'split' }
  // The commit may have been applied before its slots moved to different groups. Send an empty command under the same session
  // tag: it returns the stored reply if so, and otherwise fences off the commit.
  const fence: KvCommand = {
    kind: 'transaction',
    watches: [],
    commands: [],
    session,
    atomic: { slot, shards: [], reusesTag: false },
  }
  const answer = await router.send([slot], fence, true)
  return answer.kind === 'reply' && !isOvertaken(answer.reply) ? interpret(answer.reply) : { kind: 'split' }
}

/** The slots besides the first whose sessions must record a group. Null if no single watermark covers its key slots. */
function otherSessionSlots(router: Router, slots: readonly number[]): readonly number[] | null {
  const keySlots = slots.filter((slot) => !isBucketSlot(slot))
  if (keySlots.length > 1 && router.ordersAllSlots?.(new Set(keySlots)) !== true) return null
  return slots.slice(1).filter((slot) => isBucketSlot(slot) || slot === keySlots[0])
}

/** Submits the commit synchronously. */
async function sendAt(
  position: ReservedPosition,
  command: AtomicCommand,
  commands: Commit['commands'],
): ReturnType<ShardRouter['send']> {
  const { watches, session, atomic } = command
  const reply = await position.execute({
    kind: 'transaction',
    watches,
    commands: commands.map((each) => ({ kind: 'command', mayBeStale: false, ...each })),
    atomic,
    ...(session === null ? {} : { tag: session }),
  })
  const failure = failureOfReply(reply)
  if (failure !== undefined) throw failure
  if (reply === CROSS_SLOT) return { kind: 'split', command }
  if (isOutOfScope(reply)) throw storageError('slotMoving')
  return { kind: 'reply', reply }
}

function isOvertaken(reply: Reply): boolean {
  return isError(reply) && reply.text === SESSION_OVERTAKEN.text
}

function interpret(reply: Reply): CommitOutcome {
  const outcome = outcomeOfReply(reply)
  if (outcome !== null) return outcome.kind === 'fenced' ? { kind: 'split' } : outcome
  if (isError(reply) && (isOvertaken(reply) || !reply.text.startsWith('SESSION'))) return reply
  const reason = isError(reply) ? reply.text : 'the request ID was used for another command'
  throw storageError('outcomeUnknown', { message: `the group answered: ${reason}` })
}
