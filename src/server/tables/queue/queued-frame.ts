/** A frame while it is in a commit queue, with what its earlier rounds have shown. */

import type { ByteString } from '../../../base/bytes.ts'
import { findOverlap } from '../../../state/tables/shard/given-keys.ts'
import type { ReadContext } from '../call/call.ts'
import type { Frame, FrameReply, Sending } from '../frames/frame.ts'

/** A larger frame runs in a round of its own, under its caller's memory lease. */
const SHARED_BYTES_MAX = 512 * 1024

export class QueuedFrame {
  readonly frame: Frame
  /** The caller's lease, signal and accounting. */
  readonly context: ReadContext
  readonly sending: Sending
  /** The order of arrival, which a frame keeps when it runs again. */
  readonly serial: number
  readonly arrivedMs: number
  readonly reply: PromiseWithResolvers<FrameReply> = Promise.withResolvers()
  /** It runs in a round of its own, because it is large or slow, or has thrown an error. */
  isAlone: boolean
  /** It runs on no rows that are in flight, because the failure of an earlier command has made it run again. */
  isUnchained = false
  /** It runs unchained, and only after a ReadIndex round, because its last attempt may have read an old state, or is slow. */
  isStrict = false
  /**
   * The frames of a round normally share one log command, which its group applies or refuses as a whole. This frame gets a command of
   * its own: it has key commands or needs its own sequence number, or a shared command has failed and only the frame at fault may fail.
   */
  isSeparate: boolean
  /** The number of its commands that another writer has caused to be refused. */
  refusals = 0
  firstRefusalMs: number | null = null
  /** For procedure calls: the frame with the commands and keys that their latest execution has produced. */
  withEffects: Frame | undefined
  /** The shards for which it has waited. Later frames must not use them first, or a frame of several shards could starve. */
  awaited: Set<ByteString> | null = null

  constructor(frame: Frame, context: ReadContext, sending: Sending, serial: number) {
    this.frame = frame
    this.context = context
    this.sending = sending
    this.serial = serial
    this.arrivedMs = context.clock.monotonicMs()
    this.isAlone = frame.bytes > SHARED_BYTES_MAX
    this.isSeparate = frame.keys !== null || frame.returnsSequence === true
  }

  get waitedMs(): number {
    return this.context.clock.monotonicMs() - this.arrivedMs
  }

  /** Whether the frame may share a command with these. A shard compares receipts and keys only with those of earlier commands. */
  canJoin(others: readonly QueuedFrame[]): boolean {
    if (this.isSeparate || others[0]?.isSeparate === true) return false
    // A chain that has broken may break again, which must not delay the writers of other tables each time.
    const isOtherShard = ({ frame, isUnchained }: QueuedFrame): boolean =>
      (isUnchained || this.isUnchained) && frame.shards[0]?.shard !== this.frame.shards[0]?.shard
    if (others.some(isOtherShard)) return false
    return this.frame.shards.every(
      ({ shard, receipts, generatedKeys }) =>
        receipts.length + generatedKeys.length === 0 ||
        others.every(({ frame }) =>
          frame.shards.every(
            (other) =>
              other.shard !== shard ||
              !(
                receipts.some(({ id }) => other.receipts.some((one) => one.id === id)) ||
                generatedKeys.some((range) => findOverlap(other.givenKeys, range))
              ),
          ),
        ),
    )
  }
}
