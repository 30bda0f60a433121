/**
 * A frame of commits can wait for seconds, behind a slow statement or a hold. The later calls of its handle then pass it, unless
 * they depend on it (docs/internals/design/call-order.md#slow-frames). This module keeps the dependent calls until they may start.
 *
 * A call depends on a slow frame, or on an earlier call that is kept here, if the two share a key, or if their tables are equal or
 * linked. Only the node knows the aliases and references, so a commit with rows first waits for a lookup of its tables.
 *
 * Failure model: a table whose lookup fails counts as linked to every other, so its commits keep their order.
 */

import type { LinkedTables } from '../../api/operations/schema/reference-operations.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { Footprint } from './footprint.ts'

/** `footprint` returns null for a call that must follow all earlier ones. */
export type SlowFramesOptions<Call> = {
  readonly footprint: (call: Call) => Footprint | null
  readonly lookUp: (table: string) => Promise<LinkedTables>
  /** Receives the calls that may start, in their order. */
  readonly release: (calls: readonly Call[]) => void
}

/** The union of the footprints of the slow frames and the kept calls. */
class Blocked {
  readonly keys = new Set<ByteString>()
  /** The IDs of the tables that those calls can change. */
  readonly tables = new Set<number>()
  usesAnyKey = false
  usesAnyTable = false
  hasKeyCall = false
}

export class SlowFrames<Call> {
  readonly #options: SlowFramesOptions<Call>
  readonly #frames = new Set<readonly Call[]>()
  #kept: Call[] = []
  #blocked = new Blocked()
  /** By table name. Null while the lookup runs, and after it has failed. */
  readonly #links = new Map<string, LinkedTables | null>()

  constructor(options: SlowFramesOptions<Call>) {
    this.#options = options
  }

  get isEmpty(): boolean {
    return this.#frames.size === 0
  }

  get kept(): readonly Call[] {
    return this.#kept
  }

  /** Adds a frame that is in flight. `waiting` has the calls that were to follow it. */
  begin(frame: readonly Call[], waiting: readonly Call[]): void {
    this.#frames.add(frame)
    // An alias or a reference may have changed since the last slow frame.
    this.#links.clear()
    this.#kept = waiting.concat(this.#kept)
    this.#review()
  }

  /** Adds the members that the node has returned from a slow frame. They precede all kept calls. */
  prepend(calls: readonly Call[]): void {
    this.#kept = calls.concat(this.#kept)
  }

  end(frame: readonly Call[]): void {
    this.#frames.delete(frame)
    this.#review()
  }

  /** Keeps a new call if it must wait. Returns false if it may start. */
  keeps(call: Call): boolean {
    const footprint = this.#options.footprint(call)
    if (footprint !== null && !this.#isBlocked(footprint)) return false
    this.#kept.push(call)
    this.#block(footprint)
    return true
  }

  #review(): void {
    const calls = this.#kept
    this.#kept = []
    this.#blocked = new Blocked()
    for (const frame of this.#frames) for (const call of frame) this.#block(this.#options.footprint(call))
    this.#options.release(this.isEmpty ? calls : calls.filter((call) => !this.keeps(call)))
  }

  #isBlocked({ keys, usesAnyKey, usesOnlyQueues, tables }: Footprint): boolean {
    const blocked = this.#blocked
    if (usesAnyKey && blocked.keys.size > 0) return true
    if ((usesAnyKey || keys.length > 0) && blocked.usesAnyKey) return true
    // Only a queue call passes a call on `db.keys`. Otherwise `get(data)` could follow a later `delete(lock)`.
    if ((usesAnyKey || keys.length > 0) && blocked.hasKeyCall && !usesOnlyQueues) return true
    if (keys.some((key) => blocked.keys.has(key))) return true
    return tables.some((name) => {
      const links = this.#linksOf(name)
      if (links === null || blocked.usesAnyTable) return true
      return links.changed.concat(links.linked).some((id) => blocked.tables.has(id))
    })
  }

  #block(footprint: Footprint | null): void {
    if (footprint === null) return
    const blocked = this.#blocked
    blocked.usesAnyKey ||= footprint.usesAnyKey
    blocked.hasKeyCall ||= footprint.isKeyCall
    for (const key of footprint.keys) blocked.keys.add(key)
    for (const name of footprint.tables) {
      const links = this.#linksOf(name)
      blocked.usesAnyTable ||= links === null
      for (const id of links?.changed ?? []) blocked.tables.add(id)
    }
  }

  /** Starts a lookup if the table is new. The kept calls are reviewed when it has succeeded. */
  #linksOf(name: string): LinkedTables | null {
    const known = this.#links.get(name)
    if (known !== undefined) return known
    this.#links.set(name, null)
    void Promise.allSettled([this.#options.lookUp(name)]).then(([lookup]) => {
      if (lookup.status === 'rejected' || this.isEmpty) return
      this.#links.set(name, lookup.value)
      this.#review()
    })
    return null
  }
}
