/** Connects the storage monitor, WAL trimming and space reclamation to a node's replicas (docs/disk-space.md). */
import type { StorageError } from '../../base/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Timer } from '../../env/clock.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import type { SpaceGate } from '../../replica/group-contract.ts'
import type { AnyGroup } from '../../replica/group-factory.ts'
import { planSpace } from '../../storage/space/space-budget.ts'
import { StorageMonitor } from '../monitoring/storage-monitor.ts'
import type { NodeContext } from '../wiring/node-context.ts'
import { SpaceReclaimer } from './space-reclaimer.ts'

const RECLAIM_INTERVAL_MS = 500

export class SpaceService implements SpaceGate {
  readonly monitor: StorageMonitor
  readonly #node: NodeContext
  readonly #reclaimer: SpaceReclaimer | null
  #timer: Timer | null = null

  constructor(node: NodeContext) {
    const { world, options, log } = node
    const { clock, logger, engineSpace } = world
    const groups = (): readonly AnyGroup[] => [...(node.host?.groups.values() ?? [])]
    this.#node = node
    this.monitor = new StorageMonitor(world, {
      minFreeBytes: options.minFreeBytes,
      walBytes: () => log.metrics().bytesOnDisk,
      backlogBytes: () => groups().reduce((sum, group) => sum + group.backlogBytes, 0),
      availableMemoryBytes: () => node.availableMemoryBytes(),
      minFreeMemoryBytes: options.minFreeMemoryBytes ?? 0,
      onChecked: (shortage) => this.#onChecked(shortage),
    })
    const { budget } = this.monitor
    const measure = (): Promise<void> => this.monitor.check()
    this.#reclaimer =
      engineSpace === undefined
        ? null
        : new SpaceReclaimer({ clock, logger, engineSpace, budget, groups, measure })
  }

  /** Resolves after the first measurement, so that a node on a full disk never reports itself healthy. */
  start(): Promise<void> {
    this.#timer = startPeriodicTask(this.#node.world.clock, RECLAIM_INTERVAL_MS, () => this.#reclaimer?.run())
    return this.monitor.start()
  }

  stop(): Promise<void> {
    this.#timer?.cancel()
    return this.monitor.stop()
  }

  admit(_group: GroupId, bytes: number): StorageError | null {
    return this.monitor.budget.admit(bytes)
  }

  #onChecked(shortage: StorageError | null): void {
    const { host, world } = this.#node
    host?.setShortage(shortage)
    world.onDiskAvailable?.(
      shortage?.name === 'diskFull' ? 0 : (this.monitor.budget.latest?.availableBytes ?? 0),
    )
    this.#trimWal().catch((error: unknown) =>
      world.logger.error('removing old WAL segments failed', { error }),
    )
  }

  /** Keeps the WAL within its share of the budget, and within half of it on a full disk. */
  async #trimWal(): Promise<void> {
    const { log } = this.#node
    const { latest, shortage } = this.monitor.budget
    if (latest === null) return
    const { walBytes } = planSpace(latest.space.totalBytes)
    if (log.metrics().bytesOnDisk <= walBytes / 2) return
    await log.collectGarbage()
    if (log.metrics().bytesOnDisk <= (shortage === null ? walBytes : walBytes / 2)) return
    for (const id of log.groupsInOldestSegment()) this.#node.groupHere(id)?.shortenLog()
  }
}
