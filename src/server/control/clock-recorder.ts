/**
 * Keeps a node's clock offset and its record in the catalog in step (docs/internals/design/cluster-time.md#the-clock-offset).
 * The record carries the offset across restarts, into backups, and to nodes that join.
 *
 * Failure model: the next poll repeats a write that failed. If the node crashes first, its next start derives the offset from
 * the latest logical time on disk.
 */

import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import { CONTROL_GROUP } from '../../base/ids.ts'
import { EntryKind } from '../../base/log-entry.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import { payloadLogicalMs, payloadVersion } from '../../replica/log/entry-payload.ts'
import type { LogicalClock } from '../../replica/transport/logical-clock.ts'
import type { Catalog } from '../../state/cluster/catalog.ts'
import type { RecoveredGroup } from '../../storage/log/shared-log.ts'
import { CLOCK_SET_BACK } from './clock-set-back.ts'
import type { LocalNode } from './local-node.ts'
import { askCluster, recordClockCommand } from './placement-control.ts'

const POLL_MS = 500
const REFRESH_MS_MIN = 60_000

type ClockNode = Pick<LocalNode, 'cluster' | 'upgrade' | 'host' | 'routers' | 'groupHere'> & {
  readonly world: { readonly clock: Clock & { readonly logical: LogicalClock }; readonly logger: Logger }
}

export class ClockRecorder {
  readonly #node: ClockNode
  readonly #clock: LogicalClock
  readonly #onChange: () => void
  #timer: Timer | null = null
  #loggedMs = 0

  constructor(node: ClockNode, onChange: () => void) {
    this.#node = node
    this.#clock = node.world.clock.logical
    this.#onChange = onChange
  }

  /** Call before any group can propose. The WAL is not applied yet, so this reads its entries and the predicted catalog. */
  start(catalog: Catalog | null, recovered: readonly RecoveredGroup[]): void {
    const node = this.#node
    let [latestMs, loggedVersion] = [this.#appliedMs(), 0]
    for (const { entries } of recovered) {
      for (const { kind, payload } of entries) {
        if (kind !== EntryKind.command) continue
        latestMs = Math.max(latestMs, payloadLogicalMs(payload))
        loggedVersion = Math.max(loggedVersion, payloadVersion(payload) ?? 0)
      }
    }
    this.#clock.decidesOffset = () =>
      Math.max(loggedVersion, node.upgrade.clusterVersion) >= FEATURE_VERSIONS.clockOffset &&
      node.groupHere(CONTROL_GROUP)?.isSoleVoter === true &&
      node.cluster.members.length <= 1
    this.#clock.start(catalog?.clock, latestMs)
    this.#timer = startPeriodicTask(node.world.clock, POLL_MS, () => this.#poll())
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Updates the clock from the catalog and the groups, and returns the offset that the operator has not accepted. */
  refresh(): number {
    if (this.#timer === null) return 0
    const record = this.#node.cluster.catalog?.clock
    if (record !== undefined) this.#clock.adopt(record)
    this.#clock.observe(this.#appliedMs())
    return this.#clock.unacceptedMs
  }

  async #poll(): Promise<void> {
    const { world, routers } = this.#node
    this.#report(this.refresh())
    if (!this.#isRecordDue()) return
    const reply = await askCluster(routers?.cluster ?? null, recordClockCommand(world.clock, false), true)
    if (reply.kind !== 'catalog') world.logger.debug('the clock offset was not recorded; retrying', { reply })
  }

  #isRecordDue(): boolean {
    const { catalog } = this.#node.cluster
    if (catalog === null || this.#node.groupHere(CONTROL_GROUP)?.isLeader !== true) return false
    const { offsetMs = 0, timeMs = 0 } = catalog.clock ?? {}
    // A start measures the downtime from the last entry. Refresh the record, or a long idle period would look like a correction.
    const refreshMs = this.#clock.unacceptedMs / 4
    const isOld = refreshMs >= REFRESH_MS_MIN && this.#clock.nowMs() - timeMs >= refreshMs
    return isOld || offsetMs !== this.#clock.offsetMs
  }

  #report(offsetMs: number): void {
    if (offsetMs === this.#loggedMs) return
    this.#loggedMs = offsetMs
    const { logger } = this.#node.world
    if (offsetMs === 0) logger.info('the clock was corrected or accepted')
    else logger.warning('the clock was set back', { offsetMs, action: CLOCK_SET_BACK.action })
    this.#onChange()
  }

  #appliedMs(): number {
    let latestMs = 0
    for (const { store } of this.#node.host?.groups.values() ?? [])
      latestMs = Math.max(latestMs, store.timeMs)
    return latestMs
  }
}
