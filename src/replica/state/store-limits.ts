/** The limits on a state store's overlay, cache and fetches. */
import type { IoBatchLimits } from './engine-fetch.ts'

export type StateStoreLimits = {
  /** A flush begins at this many records or bytes. */
  readonly flushRecords: number
  readonly flushBytes: number
  /**
   * During a flush, apply waits once the overlay holds this many bytes or twice `flushRecords`. The overlay becomes the
   * next batch, which is a single engine call.
   */
  readonly overlayBytesMax: number
  readonly cacheBytes: number
  /** Limits on a single fetch from the engine. */
  readonly ioBatches?: IoBatchLimits
}
