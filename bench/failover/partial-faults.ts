/** The faults of the partial-failure benchmark, and what it needs from each system. */
import type { Callers } from '../../src/cli/drill/callers.ts'
import type { Audit } from '../../src/cli/drill/drill-plan.ts'
import { SLOW_SYNC_MS } from '../../src/cli/drill/fault-cluster.ts'

export type Fault = { readonly title: string } & (
  | { readonly kind: 'silent'; readonly addresses: 1 | 3 }
  | { readonly kind: 'hung-follower' | 'broken-link' | 'hung-control-leader' | 'slow-leader' }
  | { readonly kind: 'clock'; readonly hours: number }
)

export const CLOCK_ERROR_MS = 2_000

export const FAULTS: Readonly<Record<string, Fault>> = {
  'silent-1': { kind: 'silent', addresses: 1, title: 'Connections go silent, one address' },
  'silent-3': { kind: 'silent', addresses: 3, title: 'Connections go silent, three addresses' },
  'hung-follower': { kind: 'hung-follower', title: "A follower's disk hangs" },
  'broken-link': { kind: 'broken-link', title: 'The link between a follower and the leader breaks' },
  'hung-control-leader': {
    kind: 'hung-control-leader',
    title: "The control leader's disk hangs, with a log archive",
  },
  'slow-leader': { kind: 'slow-leader', title: `The leader's syncs take ${SLOW_SYNC_MS} ms` },
  'clock-2h': { kind: 'clock', hours: 2, title: "A single node's clock is two hours ahead for 2 s" },
  'clock-2d': { kind: 'clock', hours: 48, title: "A single node's clock is two days ahead for 2 s" },
}

export type LoadedCluster = {
  readonly callers: Callers
  readonly inject: () => Promise<void>
  /** Repairs disks and peer links. A silent connection stays silent. */
  readonly repair: () => Promise<void> | void
  readonly audit: () => Promise<Audit>
}

/** Starts a cluster and its load, runs `measure`, and removes both. Returns null if the fault does not apply to the system. */
export type System = <Result>(
  fault: Fault,
  measure: (cluster: LoadedCluster) => Promise<Result>,
) => Promise<Result | null>
