/**
 * The engines of a restore in progress: loaded from a backup, then advanced through the log archive.
 *
 * Failure model: if the store fails, `replay` can be called again and continues where it stopped. After any other error
 * the engines' contents are unspecified.
 */

import assert from 'node:assert/strict'
import { type GroupId, makeGroupId } from '../../../base/ids.ts'
import type { KeyValue } from '../../../base/machine.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Engine, EngineStore } from '../../../env/engine.ts'
import type { Logger } from '../../../env/logger.ts'
import { LogReplay } from '../../../replica/apply/log-replay.ts'
import { groupEngineName } from '../../../replica/lifecycle/open-group.ts'
import { loadGroup } from '../../../replica/lifecycle/restore-group.ts'
import { entryTimeMs } from '../../../replica/log/entry-payload.ts'
import type { StateStoreLimits } from '../../../replica/state/store-limits.ts'
import { VALUE_BYTES_MAX } from '../../../state/keys/value-limit.ts'
import { type Machines, makeMachines, partitionerOf } from '../../routing/machines.ts'
import { installIndexes } from '../../tables/index-copies/copy-indexes.ts'
import { INDEX_DIRECTORY, IndexDirectory } from '../../tables/index-copies/index-directory.ts'
import { storedOffers } from '../create/stored-indexes.ts'
import { Archive } from '../format/archive.ts'
import type { GroupLog } from '../format/archive-body.ts'
import type { StoredHeader } from '../format/archive-object.ts'
import type { Manifest } from '../format/manifest.ts'
import { appliedOf } from '../format/saved-state.ts'
import { checkState } from '../format/verify-backup.ts'
import { type RunSource, readState } from '../objects/run-reader.ts'
import type { ReplayPlan } from './replay-plan.ts'

const MIB = 1024 * 1024
/** The memory budgets for the value cache and for unflushed writes, shared by all groups. They shrink in proportion below `FULL_MEMORY_BYTES`. */
const CACHE_BYTES = 128 * MIB
const OVERLAY_BYTES = 64 * MIB
const FULL_MEMORY_BYTES = 2_048 * MIB
/** The number of records per flush. It is larger than on a serving node, because no client waits for the event loop. */
const FLUSH_RECORDS = 20_000
/** The part of the disk that index files leave free, so that the restored node accepts writes. */
const HEADROOM = { share: 1 / 5, bytesMax: 4_096 * MIB }

/** Counts the records of the backup, the share of its index files, or the objects of the archive. */
export type RestoreProgress = {
  readonly phase: 'backup' | 'indexes' | 'archive'
  readonly done: number
  readonly total: number
}

type StateWorld = {
  readonly engines: EngineStore
  readonly clock: Clock
  /** The memory limit of the process. */
  readonly memoryBytes?: number
  /** The simulator substitutes the state machines of other releases. */
  readonly makeMachines?: typeof makeMachines
}

/** The data directory that receives the backup's index files. */
type IndexTarget = { readonly disk: Disk; readonly logger: Logger }

export class RestoredState {
  readonly #indexTarget: IndexTarget | null
  readonly #world: StateWorld
  readonly #source: RunSource
  readonly #onProgress: (progress: RestoreProgress) => void
  readonly #machines: Machines
  readonly #engines = new Map<GroupId, Engine>()
  readonly #replays = new Map<GroupId, LogReplay>()
  /** The groups that have reached an entry after the target time. */
  readonly #stopped = new Set<GroupId>()
  #isIntact = false
  #base: Manifest | null = null
  #replayed: StoredHeader | null = null

  constructor(
    world: StateWorld,
    source: RunSource,
    onProgress: (progress: RestoreProgress) => void,
    indexTarget: IndexTarget | null = null,
  ) {
    this.#world = world
    this.#indexTarget = indexTarget
    this.#machines = (world.makeMachines ?? makeMachines)(VALUE_BYTES_MAX)
    this.#source = source
    this.#onProgress = onProgress
  }

  /** The last archive object that was replayed. */
  get replayed(): StoredHeader | null {
    return this.#replayed
  }

  /** A backup is loaded, and no archive object is partly applied. */
  get isIntact(): boolean {
    return this.#isIntact
  }

  /** Replaces all engines with the backup's groups. */
  async load(manifest: Manifest): Promise<void> {
    const { engines } = this.#world
    this.#isIntact = false
    await this.close()
    for (const name of await engines.list()) await engines.destroy(name)
    this.#replayed = null
    this.#stopped.clear()
    const total = manifest.groups.reduce((sum, { records }) => sum + records, 0)
    let done = 0
    const onRecords = (records: number): void => {
      done += records
      this.#onProgress({ phase: 'backup', done, total })
    }
    for (const backup of manifest.groups) {
      const group = makeGroupId(backup.group)
      const batches = counting(readState(this.#source, backup.runs), onRecords)
      const saved = { applied: appliedOf(backup), partitionOf: partitionerOf(group), batches }
      checkState(this.#source, manifest, backup, await loadGroup(await this.#engineOf(group), saved))
    }
    if (this.#indexTarget !== null) await this.loadIndexes(manifest, this.#indexTarget)
    this.#base = manifest
    this.#isIntact = true
  }

  /** Replaces the target's index files with the backup's. Returns whether all arrived. `load` calls it if the constructor was given a target. */
  async loadIndexes(manifest: Manifest, { disk, logger }: IndexTarget): Promise<boolean> {
    await disk.removeDirectory(INDEX_DIRECTORY)
    const directory = new IndexDirectory(disk, this.#world.clock, async () => {
      const { freeBytes, totalBytes } = await disk.freeSpace()
      return freeBytes - Math.min(HEADROOM.bytesMax, HEADROOM.share * totalBytes)
    })
    return installIndexes(directory, storedOffers(this.#source, manifest), logger, (done) =>
      this.#onProgress({ phase: 'indexes', done, total: 1 }),
    )
  }

  async replay({ first, point, last, untilMs, groups }: ReplayPlan): Promise<void> {
    const base = this.#base
    assert(base !== null, 'a backup must be loaded first')
    const archive = new Archive(this.#source, base.clusterId)
    const from = this.#replayed === null ? first : this.#replayed.sequence + 1
    for await (const object of archive.read({ first: from, last }, this.#replayed?.hash)) {
      const { header } = object
      const { sequence } = header
      // An unencrypted object in an encrypted chain would bypass authentication.
      if (header.keyCheck !== base.keyCheck)
        throw archive.corrupt(sequence, "its key differs from the backup's")
      const logs = (await archive.decode(object)).filter(({ group }) => groups.includes(group))
      for (const { group, after } of logs) {
        const { index } = await this.#replayOf(group, groups.length)
        if (after > index && !this.#stopped.has(group))
          throw archive.corrupt(sequence, `group ${group} continues after entry ${after}, expected ${index}`)
      }
      const limitMs = sequence <= point ? Number.POSITIVE_INFINITY : untilMs
      this.#isIntact = false
      // Wait for all groups, so that none is still writing when an error closes the engines.
      const outcomes = await Promise.allSettled(logs.map((log) => this.#apply(log, limitMs)))
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
      this.#isIntact = true
      this.#replayed = header
      this.#onProgress({ phase: 'archive', done: sequence - from + 1, total: last - from + 1 })
    }
    await this.#deleteOtherGroups(groups)
  }

  /** Writes everything that was replayed to the engines, and returns them in ascending order of group. */
  async flush(): Promise<readonly (readonly [GroupId, Engine])[]> {
    for (const { store } of this.#replays.values()) await store.flushAll()
    return [...this.#engines].sort(([left], [right]) => left - right)
  }

  async close(): Promise<void> {
    for (const group of [...this.#engines.keys()]) await this.#closeGroup(group)
  }

  #apply({ group, entries, digests }: GroupLog, limitMs: number): Promise<void> {
    if (this.#stopped.has(group)) return Promise.resolve()
    const end = entries.findIndex((entry) => (entryTimeMs(entry) ?? 0) > limitMs)
    if (end >= 0) this.#stopped.add(group)
    return (this.#replays.get(group) as LogReplay).apply(end < 0 ? entries : entries.slice(0, end), digests)
  }

  async #deleteOtherGroups(groups: readonly number[]): Promise<void> {
    for (const group of [...this.#engines.keys()].filter((one) => !groups.includes(one))) {
      await this.#closeGroup(group)
      await this.#world.engines.destroy(groupEngineName(group))
    }
  }

  async #engineOf(group: GroupId): Promise<Engine> {
    const engine = this.#engines.get(group) ?? (await this.#world.engines.open(groupEngineName(group)))
    this.#engines.set(group, engine)
    return engine
  }

  async #replayOf(group: GroupId, groups: number): Promise<LogReplay> {
    const replay =
      this.#replays.get(group) ??
      (await LogReplay.open({
        group,
        engine: await this.#engineOf(group),
        machine: this.#machines.of(group).machine,
        clock: this.#world.clock,
        limits: limitsOf(Math.max(1, groups - 1), this.#world.memoryBytes),
      }))
    this.#replays.set(group, replay)
    return replay
  }

  async #closeGroup(group: GroupId): Promise<void> {
    const [replay, engine] = [this.#replays.get(group), this.#engines.get(group)]
    this.#replays.delete(group)
    this.#engines.delete(group)
    try {
      await replay?.close()
    } finally {
      await engine?.close()
    }
  }
}

function limitsOf(dataGroups: number, memoryBytes = FULL_MEMORY_BYTES): StateStoreLimits {
  const share = Math.min(1, memoryBytes / FULL_MEMORY_BYTES) / dataGroups
  const overlayBytesMax = Math.max(2 * MIB, Math.floor(OVERLAY_BYTES * share))
  return {
    flushRecords: FLUSH_RECORDS,
    flushBytes: overlayBytesMax / 4,
    overlayBytesMax,
    cacheBytes: Math.floor(CACHE_BYTES * share),
  }
}

async function* counting(
  batches: AsyncIterable<readonly KeyValue[]>,
  onRecords: (records: number) => void,
): AsyncGenerator<readonly KeyValue[]> {
  for await (const batch of batches) {
    yield batch
    onRecords(batch.length)
  }
}
