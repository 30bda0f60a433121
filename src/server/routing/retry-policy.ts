/** How long a gateway retries a client's request inside the cluster. */
import { LARGE_WRITE_BYTES } from '../../base/health-report.ts'

export type RetryPolicy = {
  /** The deadline of a request, retries included. */
  readonly requestTimeoutMs: number
  /** How long the first attempt waits for a peer; later attempts wait longer. */
  readonly attemptTimeoutMs: number
  /** The maximum backoff after an attempt that failed at once. */
  readonly backoffMsMax: number
}

export const DEFAULT_RETRY_POLICY: RetryPolicy = {
  requestTimeoutMs: 10_000,
  attemptTimeoutMs: 1_000,
  backoffMsMax: 64,
}

/**
 * The maximum request timeout. A removed group redirects requests for only 20 s (control/group-reconciler.ts), and all
 * retries must end within that time.
 */
export const REQUEST_TIMEOUT_MS_MAX = 15_000

const MIB = 1024 * 1024
/** A write crosses a link twice, to the leader and to its followers. This allows for links of 0.5 MiB/s. */
const SLOW_LINK_MS_PER_MIB = 4_000
const TRANSFER_MS_MAX = 50_000

/**
 * Extends the timeouts of a large command that is on its way. A retry would queue a second copy behind the first, and a broken
 * connection or a new leader ends the attempt without any timeout.
 */
export function transferAllowanceMs(bytes: number): number {
  return bytes < LARGE_WRITE_BYTES
    ? 0
    : Math.min(TRANSFER_MS_MAX, Math.ceil((bytes / MIB) * SLOW_LINK_MS_PER_MIB))
}
