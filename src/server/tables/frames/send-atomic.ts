/**
 * Sends an atomic commit (state/keys/transactions/execute-atomic.ts) to the group that owns all of its slots.
 *
 * Failure model: rejects with a `StorageError`. Nothing was written unless it is `outcomeUnknown`.
 */

import { isBucketSlot, slotOfShard } from '../../../base/buckets.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type {
  AtomicCommand,
  DedupTag,
  KvCommand,
  ShardStep,
  WatchedKey,
} from '../../../state/keys/command.ts'
import type { OutboxPart } from '../../../state/keys/outbox/outbox-command.ts'
import { type ErrorReply, isError, type Reply } from '../../../state/keys/reply.ts'
import { SESSION_OVERTAKEN } from '../../../state/keys/sessions/ordered-session.ts'
import { CROSS_SLOT } from '../../../state/keys/slots/command-slots.ts'
import { isOutOfScope } from '../../../state/keys/slots/out-of-scope.ts'
import { type AtomicOutcome, outcomeOfReply } from '../../../state/keys/transactions/atomic-outcome.ts'
import { failureOfReply } from '../../routing/failure-reply.ts'
import type { ShardRouter } from '../shards/shard-router.ts'

export type AtomicRequest = {
  /** The key slots of the request. They choose the group and the slot of the session, so they are equal in all its attempts. */
  readonly slots: readonly number[]
  readonly checks: readonly WatchedKey[]
  /** At most one for each shard. A retry under the same `tag` must name the same first shard. */
  readonly shards: readonly ShardStep[]
  readonly commands: readonly { readonly args: readonly ByteString[]; readonly database: number }[]
  /**
   * The client's request ID. All attempts reuse it, so the deduplication session does not store a shard's refusal as the
   * reply.
   */
  readonly tag: DedupTag | null
  /** It consists of several commits of one handle, and each must keep its place among the writes to its own slots. */
  readonly ordersAllSlots?: boolean | undefined
  /** The outcome is `split`, unless an earlier attempt was applied. */
  readonly mustSplit?: boolean
  /** Its buckets are among those of `shards`. */
  readonly outbox?: OutboxPart | undefined
  /** Submits the command in the order of a connection, instead of through the router. It must do so before it returns. */
  readonly submit?: ((command: AtomicCommand) => Promise<Reply>) | undefined
}

/** The other parts of a request that has only shard steps. */
export const NO_KEYS: Omit<AtomicRequest, 'shards'> = { slots: [], checks: [], commands: [], tag: null }

export type AtomicResult =
  | Exclude<AtomicOutcome, { readonly kind: 'fenced' }>
  /** The commit exceeds a limit of transactions, was overtaken in its session, or reached a node that is loading. */
  | ErrorReply
  /** No single group owns all the slots. The commit was not applied, and never will be. */
  | { readonly kind: 'split' }

type Writable<Fields> = { -readonly [Name in keyof Fields]: Fields[Name] }
type Router = Pick<ShardRouter, 'send' | 'throttle'> & Partial<Pick<ShardRouter, 'ordersAllSlots'>>

export async function sendAtomic(
  router: Router,
  {
    slots: keySlots,
    checks,
    shards,
    commands,
    tag,
    ordersAllSlots,
    mustSplit = false,
    outbox,
    submit,
  }: AtomicRequest,
): Promise<AtomicResult> {
  const slots = new Set(keySlots)
  for (const { shard } of shards) slots.add(slotOfShard(shard))
  // The session must move with the data, so it is kept in the slot of the first key or shard.
  const slot = slots.values().next().value ?? 0
  // A session in the first member's slot would not order the other members among the writes to their own slots.
  const losesOrder =
    ordersAllSlots === true && tag !== null && slots.size > 1 && router.ordersAllSlots?.(slots) !== true
  const orderedSlots = losesOrder ? otherSessionSlots(router, [...slots]) : null
  const atomic: Writable<AtomicCommand['atomic']> = { slot, shards, reusesTag: tag !== null }
  if (outbox !== undefined) atomic.outbox = outbox
  if (orderedSlots !== null) atomic.orderedSlots = orderedSlots
  const command: Writable<AtomicCommand> = {
    kind: 'transaction',
    watches: checks,
    commands: commands.map(({ args }) => args),
    session: tag,
    atomic,
  }
  if (commands.some(({ database }) => database !== 0))
    command.databases = commands.map(({ database }) => database)
  const sent =
    (losesOrder && orderedSlots === null) || mustSplit
      ? ({ kind: 'split', command } as const)
      : await (submit === undefined
          ? router.send([...slots.add(slot)], command, false)
          : sendWith(submit, command))
  if (sent.kind === 'reply') {
    const outcome = interpret(sent.reply, tag)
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
  return answer.kind === 'reply' && !isOvertaken(answer.reply)
    ? interpret(answer.reply, tag)
    : { kind: 'split' }
}

/** The slots besides the first whose sessions must record the commits. Null if no single watermark covers its key slots. */
function otherSessionSlots(router: Router, slots: readonly number[]): readonly number[] | null {
  const keySlots = slots.filter((slot) => !isBucketSlot(slot))
  if (keySlots.length > 1 && router.ordersAllSlots?.(new Set(keySlots)) !== true) return null
  return slots.slice(1).filter((slot) => isBucketSlot(slot) || slot === keySlots[0])
}

async function sendWith(
  submit: NonNullable<AtomicRequest['submit']>,
  command: AtomicCommand,
): ReturnType<ShardRouter['send']> {
  const reply = await submit(command)
  const failure = failureOfReply(reply)
  if (failure !== undefined) throw failure
  if (reply === CROSS_SLOT) return { kind: 'split', command }
  if (isOutOfScope(reply)) throw storageError('slotMoving')
  return { kind: 'reply', reply }
}

function isOvertaken(reply: Reply): boolean {
  return isError(reply) && reply.text === SESSION_OVERTAKEN.text
}

function interpret(reply: Reply, tag: DedupTag | null): AtomicResult {
  const outcome = outcomeOfReply(reply)
  if (outcome !== null) return outcome.kind === 'fenced' ? { kind: 'split' } : outcome
  if (isError(reply) && (isOvertaken(reply) || !reply.text.startsWith('SESSION'))) return reply
  const answer = isError(reply) ? reply.text : 'the request ID was used for another command'
  // A client may repeat a call under a new ID only if its own session was refused, and not the gateway's.
  const isExpired = tag !== null && answer.startsWith('SESSIONEXPIRED ')
  const subject = tag === null ? 'the group answered' : 'the group refused the request ID'
  throw storageError('outcomeUnknown', {
    message: `${subject}: ${answer}`,
    reason: isExpired ? { kind: 'sessionExpired' } : undefined,
  })
}
