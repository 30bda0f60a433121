/**
 * Each group's record of a slot move, kept until all parties know that it is over. The target records the
 * import's progress, and both groups record the outcome.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { META_PARTITION } from '../../../base/machine.ts'
import type { KeyCounts } from '../keyspace/key-counts.ts'
import { MOVE_FLOOR_KEY, moveProgressKey, readU64, u64Bytes } from '../record-keys.ts'
import type { KvTransaction } from '../transaction.ts'

export type MoveProgress = {
  /** The current attempt to copy the slots. 0 if no epoch has begun, or if FLUSHALL has ended it. */
  readonly epoch: number
  /** The sequence number of the last import. */
  readonly sequence: number
  /** The counts of the keys imported so far. */
  readonly counts: KeyCounts
  /** `taken`: the target took over the slots. `given up`: the move was aborted permanently. */
  readonly state: 'open' | 'taken' | 'given up'
}

const STATES: readonly MoveProgress['state'][] = ['open', 'taken', 'given up']
export const NOTHING_YET: MoveProgress = { epoch: 0, sequence: 0, counts: [0], state: 'open' }

/** Null if this group has no record of the move; undefined if the record is not in memory. */
export function progressOf(transaction: KvTransaction, move: number): MoveProgress | null | undefined {
  const stored = transaction.get(moveProgressKey(move))
  return typeof stored === 'string' ? parseProgress(stored) : stored
}

export function writeProgress(transaction: KvTransaction, move: number, progress: MoveProgress | null): void {
  transaction.write(META_PARTITION, moveProgressKey(move), progress === null ? null : format(progress))
}

/**
 * The floor of the move numbers: a lower-numbered move that has no record in this group is finished. Undefined if the floor
 * is not in memory.
 */
export function moveFloor(transaction: KvTransaction): number | undefined {
  const stored = transaction.get(MOVE_FLOOR_KEY)
  return typeof stored === 'string' ? readU64(stored, 0) : stored === null ? 0 : undefined
}

export function writeMoveFloor(transaction: KvTransaction, floor: number): void {
  transaction.write(META_PARTITION, MOVE_FLOOR_KEY, u64Bytes(floor))
}

function format({ epoch, sequence, counts, state }: MoveProgress): ByteString {
  const [keys = 0, ...others] = counts
  const head =
    u64Bytes(epoch) + u64Bytes(sequence) + u64Bytes(keys) + String.fromCharCode(STATES.indexOf(state))
  return head + others.map(u64Bytes).join('')
}

export function parseProgress(stored: ByteString): MoveProgress {
  const state = STATES[stored.charCodeAt(24)] as MoveProgress['state']
  const counts = [readU64(stored, 16)]
  for (let at = 25; at < stored.length; at += 8) counts.push(readU64(stored, at))
  return { epoch: readU64(stored, 0), sequence: readU64(stored, 8), counts, state }
}
