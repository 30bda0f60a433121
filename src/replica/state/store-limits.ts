/** The limits on a state store's overlay, cache, fetches and scans. */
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
  /** Read only when the store is opened. */
  readonly filterScan?: FilterScanLimits
}

/** See filter-scanner.ts. */
export type FilterScanLimits = {
  /** A scan starts after lookups have found this many absent keys in the engine. */
  readonly missesBeforeScan: number
  readonly pageRecords: number
  /** The bounds on the pause between two pages. */
  readonly pauseMs: { readonly min: number; readonly max: number }
}

export const FILTER_SCAN_LIMITS: FilterScanLimits = {
  missesBeforeScan: 64,
  pageRecords: 1_024,
  pauseMs: { min: 2, max: 1_000 },
}
