/**
 * Records which groups' log history is pinned (docs/internals/formats/log-history.md, "Pins").
 *
 * A replica under repair acknowledges entries that no intact engine of its node has, so its history may be their only copy. A
 * pin forbids the deletion of the entries after an index. It is a file, because a start frees disk space before it opens any
 * replica. The file is outside the history's directory, so the replica notices if that directory was deleted.
 *
 * Failure model: a torn, corrupt or unreadable file pins the whole history of its group. The methods reject on any other disk fault.
 */
import { type GroupId, makeGroupId } from '../../base/ids.ts'
import { INDEX_ZERO, type LogIndex } from '../../base/log-entry.ts'
import { type Disk, DiskFault } from '../../env/disk.ts'
import { readAdvice, writeAdvice } from '../advice-file.ts'

const NAME = /^history-(\d{1,9})\.pin$/

export class HistoryPins {
  readonly #disk: Disk
  readonly #pins = new Map<GroupId, LogIndex>()
  /** The index in each group's pin file. Null during a write and after a failed one, because the file may then hold anything or be absent. */
  readonly #stored = new Map<GroupId, LogIndex | null>()
  /** Serializes the file operations, so that a slow write cannot recreate a removed pin. */
  #tail: Promise<unknown> = Promise.resolve()

  constructor(disk: Disk) {
    this.#disk = disk
  }

  get groups(): readonly GroupId[] {
    return [...this.#pins.keys()]
  }

  /** The entries after this index are pinned. Null if the group has no pin. */
  afterOf(group: GroupId): LogIndex | null {
    return this.#pins.get(group) ?? null
  }

  /** Reads the pins of earlier processes. */
  async load(): Promise<void> {
    for (const name of await this.#disk.list('')) {
      const digits = NAME.exec(name)?.[1]
      if (digits === undefined) continue
      const group = makeGroupId(Number(digits))
      const found = await readAdvice(this.#disk, name).catch((error: unknown) => {
        if (error instanceof DiskFault) return null
        throw error
      })
      const after = Number.isSafeInteger(found) ? (found as LogIndex) : INDEX_ZERO
      this.#pins.set(group, after)
      this.#stored.set(group, after)
    }
  }

  /** Sets or moves a pin in memory. `store` makes it durable. */
  set(group: GroupId, after: LogIndex): void {
    this.#pins.set(group, after)
  }

  store(group: GroupId): Promise<void> {
    return this.#inTurn(async () => {
      const after = this.#pins.get(group)
      if (after === undefined || after === this.#stored.get(group)) return
      const isRetry = this.#stored.get(group) === null
      this.#stored.set(group, null)
      await writeAdvice(this.#disk, nameOf(group), after)
      // The failed attempt may have created the file without syncing its name.
      if (isRetry) await this.#disk.syncDirectory('')
      this.#stored.set(group, after)
    })
  }

  /** The removal is not synced. A pin that a crash brings back is removed again when its replica opens. */
  remove(group: GroupId): Promise<void> {
    this.#pins.delete(group)
    return this.#inTurn(async () => {
      if (this.#stored.delete(group) && (await this.#disk.exists(nameOf(group))))
        await this.#disk.remove(nameOf(group))
    })
  }

  #inTurn(operation: () => Promise<void>): Promise<void> {
    // The caller of the previous operation has received its error.
    const result = this.#tail.then(operation, operation)
    this.#tail = result
    return result
  }
}

function nameOf(group: GroupId): string {
  return `history-${group}.pin`
}
