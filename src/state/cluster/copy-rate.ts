/**
 * The limit on the rate at which each node sends Raft snapshots and byte streams (docs/operations/replica-recovery.md). A limit in
 * the catalog overrides the option of every node.
 */
import type { Catalog, CopyRate, Decision } from './catalog.ts'

const MIB = 1024 * 1024

export const DEFAULT_COPY_RATE: CopyRate = 100 * MIB
/**
 * At a lower rate, the pauses between chunks would approach the receiver's timeouts. The state machine checks this minimum, so
 * a change needs a cluster version.
 */
export const COPY_BYTES_PER_SECOND_MIN = MIB

/** Null removes the cluster's limit, so that each node's option applies again. */
export function setCopyRate(catalog: Catalog, rate: CopyRate | null): Decision {
  const { copyRate: _before, ...rest } = catalog
  if (rate === null) return { catalog: rest }
  if (rate !== 'unlimited' && !(Number.isSafeInteger(rate) && rate >= COPY_BYTES_PER_SECOND_MIN))
    return {
      refusal: `the copy rate must be at least ${COPY_BYTES_PER_SECOND_MIN} bytes per second, or unlimited`,
    }
  return { catalog: { ...rest, copyRate: rate } }
}

export type CopyRateStatus = {
  /** Null if there is no limit. */
  readonly bytesPerSecond: number | null
  /** `cluster`: set with `holdfast cluster set-copy-rate`. `option`: the node's `copy-rate`. */
  readonly source: 'cluster' | 'option'
}

/** The limit that applies on a node with this option. */
export function copyRateOf(catalog: Catalog | null, option: CopyRate = DEFAULT_COPY_RATE): CopyRateStatus {
  const rate = catalog?.copyRate ?? option
  return {
    bytesPerSecond: rate === 'unlimited' ? null : rate,
    source: catalog?.copyRate === undefined ? 'option' : 'cluster',
  }
}
