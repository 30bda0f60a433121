/**
 * The commands that move a slot range (docs/internals/formats/moving-slots.md). Only leaders propose them,
 * never clients.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Found } from '../../../base/machine.ts'

export type SlotCommand = BeginMove | StepOfMove | CompareSlots | ImportRecords | TakeOverSlots

/** `receiveSlots` goes to the target group, and `sendSlots` to the source. */
export type BeginMove = {
  readonly kind: 'receiveSlots' | 'sendSlots'
  readonly move: number
  readonly first: number
  readonly last: number
  readonly peer: GroupId
  /** The group's initial key slots and buckets, which its scope adopts if it does not list them yet. */
  readonly founded: readonly (readonly [number, number])[]
}

export type StepOfMove =
  /** `forgetMoves` declares that all moves with a lower number are permanently over. */
  | { readonly kind: 'freezeSlots' | 'abandonSlots' | 'forgetMoves'; readonly move: number }
  /** `counts` holds the key counters from the target's reply to `takeOverSlots`. */
  | { readonly kind: 'releaseSlots'; readonly move: number; readonly counts: readonly number[] }

/** `hashes` holds 8 bytes per slot, in slot order. */
export type CompareSlots = {
  readonly kind: 'compareSlots'
  readonly move: number
  readonly epoch: number
  readonly hashes: ByteString
}

export type TakeOverSlots = {
  readonly kind: 'takeOverSlots'
  readonly move: number
  readonly epoch: number
  readonly hashes: ByteString
  /** The source group's logical time and last revision. */
  readonly timeMs: number
  readonly revision: number
}

export type ImportRecords = {
  readonly kind: 'importRecords'
  readonly move: number
  readonly epoch: number
  /** Starts at 1 in each epoch and increases by one. */
  readonly sequence: number
  /**
   * If set, `records` replaces everything in this key range. If null, each record is applied individually, and a null value
   * deletes it.
   */
  readonly bounds: { readonly from: ByteString; readonly to: ByteString } | null
  readonly records: readonly Found[]
}

/** The replies of a step that is rejected. */
export const Refusal = {
  /** The slots are in the wrong state for this step. Retry later, or reread the catalog. */
  wrongState: 'wrongState',
  /** Another leader has begun an epoch, or the imported data was flushed. Compare again. */
  wrongEpoch: 'wrongEpoch',
  /** There was more to remove than fits in one step. Repeat the same import. */
  again: 'again',
} as const
