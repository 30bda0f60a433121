/**
 * Looks after the data directory and the room there is: once a second at the disk, its inodes and the memory that are left, and says
 * why nothing may make the data grow when one of them is short (what deletes, and the log itself, go on). It also has the
 * probe that finds out whether a disk that failed takes writes again, and removes what that leaves.
 */

import { type StorageError, storageError } from '../../base/errors.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Disk, FreeSpace } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import type { Random } from '../../env/random.ts'
import { StorageProbe } from '../../storage/probe.ts'
import { RoomWatch } from '../../storage/room-watch.ts'

/** Little enough to be written meanwhile must be kept free. */
const POLL_MS = 1_000
/** On a small file system the limit is this part of it. */
const DISK_SHARE_MAX = 0.05
/** A log segment, a table of an engine and a backup's part are files: enough for those that come meanwhile. */
const FREE_INODES_MIN = 1_000
const MIB = 1024 * 1024

export type StorageMonitorOptions = {
  readonly minFreeBytes: number
  /** What the process may still take of the machine, or of what it is allowed to. */
  readonly availableMemoryBytes: () => number
  /** What requests that are under way may still take. */
  readonly minFreeMemoryBytes: number
  readonly onChange: (shortage: StorageError | null) => void
}

export type StorageMonitorWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly disk: Disk
  readonly logger: Logger
}

export class StorageMonitor {
  readonly #world: StorageMonitorWorld
  readonly #options: StorageMonitorOptions
  readonly #probe: StorageProbe
  readonly #disk = new RoomWatch(diskShortage)
  readonly #inodes = new RoomWatch(inodeShortage)
  readonly #memory = new RoomWatch(memoryShortage)
  #space: FreeSpace | null = null
  #known: StorageError | null = null
  #timer: Timer | null = null

  constructor(world: StorageMonitorWorld, options: StorageMonitorOptions) {
    this.#world = world
    this.#options = options
    this.#probe = new StorageProbe(world.disk, world.random)
  }

  /** As it was seen last; null before the first look. */
  get space(): FreeSpace | null {
    return this.#space
  }

  /** Null: there is enough of everything. */
  get shortage(): StorageError | null {
    return this.#known
  }

  /** Fails while the disk takes no writes. */
  probe(): Promise<void> {
    return this.#probe.run()
  }

  start(): void {
    const { clock, logger } = this.#world
    const poll = (): void => {
      this.look().catch((error: unknown) => logger.warning('free space could not be read', { error }))
      this.#probe
        .sweep()
        .catch((error: unknown) => logger.warning('probe files could not be removed', { error }))
    }
    poll()
    this.#timer = startPeriodicTask(clock, POLL_MS, poll)
  }

  stop(): void {
    this.#timer?.cancel()
  }

  async look(): Promise<void> {
    const { minFreeBytes, availableMemoryBytes, minFreeMemoryBytes, onChange } = this.#options
    this.#memory.look(availableMemoryBytes(), minFreeMemoryBytes)
    const space = await this.#world.disk.freeSpace()
    this.#space = space
    this.#disk.look(space.freeBytes, Math.min(minFreeBytes, space.totalBytes * DISK_SHARE_MAX))
    this.#inodes.look(space.freeInodes, Math.min(FREE_INODES_MIN, space.totalInodes * DISK_SHARE_MAX))
    const found = this.#disk.trouble ?? this.#inodes.trouble ?? this.#memory.trouble
    if (found === this.#known) return
    this.#known = found
    if (found === null) this.#world.logger.warning('there is room again: all writes go on')
    else this.#world.logger.error('what makes data grow is refused', { error: found })
    onChange(found)
  }
}

function diskShortage(freeBytes: number, limitBytes: number): StorageError {
  return storageError('diskFull', {
    message: `${mib(freeBytes)} MiB are free where the data directory is, less than the ${mib(limitBytes)} MiB that are kept for the log`,
    hint: 'Reads and deletes go on. Free or add space: writes resume by themselves within seconds.',
  })
}

function inodeShortage(free: number, limit: number): StorageError {
  return storageError('diskFull', {
    message: `${free} more files can be made where the data directory is, less than the ${Math.ceil(limit)} that are kept for the log: its inodes are used up`,
    hint: 'Reads and deletes go on. Remove small files there: writes resume by themselves within seconds.',
  })
}

function memoryShortage(freeBytes: number, limitBytes: number): StorageError {
  return storageError('memoryExhausted', {
    message: `the process may take ${mib(freeBytes)} MiB more of memory, and ${mib(limitBytes)} MiB are kept for requests under way`,
    hint: 'Reads and deletes go on. Lower max-memory or the load, or give the process more memory: writes resume by themselves.',
  })
}

function mib(bytes: number): string {
  return (bytes / MIB).toFixed(bytes < 10 * MIB ? 1 : 0)
}
