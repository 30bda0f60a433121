/**
 * The outbox in a bucket: messages, and the receipts of the jobs that they complete.
 *
 * Invariants: the sequences of a lane increase in commit order. A receipt exists as long as its message. The lane's fence is the
 * highest sequence whose receipts have been deleted.
 */
import { type ByteString } from '../../../base/bytes.ts'
import { META_PARTITION } from '../../../base/machine.ts'
import {
  laneKey,
  messageKey,
  messageRange,
  parseMessageKey,
  readU64,
  receiptKey,
  u64Bytes,
} from '../record-keys.ts'
import type { Reply } from '../reply.ts'
import type { KvTransaction } from '../transaction.ts'
import type { AtomicOutcome } from '../transactions/atomic-outcome.ts'
import { LEASE_LOST } from '../types/queue/leases.ts'
import {
  type Appended,
  isCompletion,
  type JobCommand,
  type Lane,
  type Message,
  type OutboxPart,
  SEQUENCES_PER_MS,
  STALE_LEASE_CHECK,
  type StepOf,
} from './outbox-command.ts'

const PAGE_BYTES_MAX = 1024 * 1024

type Head = { readonly last: number; readonly fence: number }
type AppendOutcome =
  | { readonly kind: 'appended'; readonly appended: readonly Appended[] }
  | Extract<AtomicOutcome, { readonly kind: 'commandFailed' | 'shardRefused' }>

/** The caller must discard the writes after a cache miss or a refusal. A commit has at most one message for each lane. */
export function appendMessages(transaction: KvTransaction, part: OutboxPart): AppendOutcome {
  if (part.kind === 'commandFailed') return part
  const appended: Appended[] = []
  for (const append of part.appends) {
    const { bucket, queueSlot, message, positions, checkedAt } = append
    const { last, fence } = readHead(transaction, append)
    const receipts = new Set<ByteString>()
    for (const [at, command] of message.commands.entries()) {
      if (!isCompletion(command)) continue
      const key = receiptOf(append, command)
      if (receipts.has(key) || typeof transaction.get(key) === 'string')
        return { kind: 'commandFailed', position: positions[at] as number, error: LEASE_LOST }
      receipts.add(key)
    }
    if (receipts.size > 0 && checkedAt < fence) return { kind: 'shardRefused', reply: STALE_LEASE_CHECK }
    const sequence = Math.max(last + 1, transaction.timeMs * SEQUENCES_PER_MS)
    for (const key of receipts) transaction.write(META_PARTITION, key, '', null)
    transaction.write(META_PARTITION, messageKey(append, sequence), JSON.stringify(message), null)
    writeHead(transaction, append, { last: sequence, fence })
    appended.push([bucket, queueSlot, sequence, last, positions])
  }
  return { kind: 'appended', appended }
}

export function listMessages(
  transaction: KvTransaction,
  { lane, after, limit }: StepOf<'list'>,
): Reply | undefined {
  const records = transaction.whole({ ...messageRange(lane, after, limit), bytesMax: PAGE_BYTES_MAX })
  return records?.map(({ key, value }) => [...parseMessageKey(key), value])
}

export function removeMessages(transaction: KvTransaction, { lane, sequences }: StepOf<'remove'>): Reply {
  const head = readHead(transaction, lane)
  let { fence } = head
  for (const sequence of sequences) {
    const key = messageKey(lane, sequence)
    const stored = transaction.get(key)
    if (typeof stored !== 'string') continue
    transaction.write(META_PARTITION, key, null, stored)
    for (const command of (JSON.parse(stored) as Message).commands.filter(isCompletion)) {
      transaction.write(META_PARTITION, receiptOf(lane, command), null, '')
      fence = Math.max(fence, sequence)
    }
  }
  if (fence > head.fence) writeHead(transaction, lane, { last: head.last, fence })
  return null
}

/** After a cache miss, it returns the head of a new lane, so that one fetch serves all of the command's reads. */
export function readHead(transaction: KvTransaction, lane: Lane): Head {
  const stored = transaction.get(laneKey(lane))
  return stored ? { last: readU64(stored, 0), fence: readU64(stored, 8) } : { last: 0, fence: 0 }
}

function writeHead(transaction: KvTransaction, lane: Lane, { last, fence }: Head): void {
  transaction.write(META_PARTITION, laneKey(lane), u64Bytes(last) + u64Bytes(fence))
}

function receiptOf({ bucket }: Lane, { database, args: [, queue, id] }: JobCommand): ByteString {
  return receiptKey(bucket, `${database} ${id} ${queue}`)
}
