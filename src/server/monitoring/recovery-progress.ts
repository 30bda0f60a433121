/** Measures the recoveries that this node takes part in, as a group's leader or as the recovering replica. */
import type { GroupId, NodeId, ReplicaId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import type { ReplicaRecovery } from '../../replica/group/replica-recovery.ts'
import type { Catalog } from '../../state/cluster/catalog.ts'
import { type RecoveryMeasurement, RecoveryMeter, STALLED_MS } from './recovery-meter.ts'

/** A replica that is catching up or being copied. */
export type ReplicaRecoveryStatus = RecoveryMeasurement & {
  readonly group: GroupId
  readonly node: NodeId
  /** The node that sends the data; null if there is none at present, or the reporting node does not know it. */
  readonly source: NodeId | null
  /** Present while a copy is sent as the engine's files. Only the recovering node reports it. */
  readonly isFileCopy?: true
}

export type RecoverySample = {
  readonly recoveries: readonly ReplicaRecoveryStatus[]
  /** The groups whose replica on this node is being restored from its peers, and has recently made progress. */
  readonly progressing: ReadonlySet<GroupId>
}

/** The last index of a replica that refills its corrupt WAL, and when it last grew. */
type Refill = { readonly index: number; readonly progressMs: number }

export class RecoveryProgress {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #reportsOf: (group: AnyGroup) => readonly ReplicaRecovery[]
  /** By group and replica. */
  #meters = new Map<string, RecoveryMeter>()
  #refills = new Map<GroupId, Refill>()

  constructor(clock: Pick<Clock, 'monotonicMs'>, reportsOf: (group: AnyGroup) => readonly ReplicaRecovery[]) {
    this.#clock = clock
    this.#reportsOf = reportsOf
  }

  /** Records a sample of every recovery, and forgets those that have ended. */
  sample(groups: readonly AnyGroup[], catalog: Catalog | null): RecoverySample {
    const nowMs = this.#clock.monotonicMs()
    const previous = this.#meters
    this.#meters = new Map()
    const nameOf = (replica: ReplicaId): NodeId =>
      catalog?.nodes.find(({ replicaId }) => replicaId === replica)?.nodeId ??
      (`replica-${replica}` as NodeId)
    const recoveries: ReplicaRecoveryStatus[] = []
    const progressing = new Set(this.#sampleRefills(groups, nowMs))
    for (const group of groups) {
      for (const report of this.#reportsOf(group)) {
        const key = `${group.id} ${report.replica}`
        const meter = previous.get(key) ?? new RecoveryMeter(nowMs)
        this.#meters.set(key, meter)
        const measured = meter.measure(report, nowMs)
        const source = report.source === null ? null : nameOf(report.source)
        recoveries.push({
          group: group.id,
          node: nameOf(report.replica),
          source,
          ...measured,
          ...(report.isFileCopy && { isFileCopy: true }),
        })
        const isAdvancing = measured.obstacle === null && (measured.bytesPerSecond ?? 0) > 0
        if (report.replica === group.raft.id && isAdvancing) progressing.add(group.id)
      }
    }
    return { recoveries, progressing }
  }

  /**
   * Returns the groups whose replica is getting closer to the goal of its WAL repair. Only the leader reports that catch-up, so
   * the replica watches its own log.
   */
  #sampleRefills(groups: readonly AnyGroup[], nowMs: number): readonly GroupId[] {
    const previous = this.#refills
    this.#refills = new Map()
    for (const { id, raft } of groups) {
      if (!raft.isRepairing) continue
      const { repair, persistedIndex: index } = raft.status()
      if (repair?.isGoalKnown === true && index >= repair.goal) continue
      const known = previous.get(id) ?? { index, progressMs: Number.NEGATIVE_INFINITY }
      this.#refills.set(id, { index, progressMs: index > known.index ? nowMs : known.progressMs })
    }
    return [...this.#refills].flatMap(([id, { progressMs }]) => (nowMs - progressMs < STALLED_MS ? [id] : []))
  }
}
