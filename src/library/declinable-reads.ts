/**
 * A node may decline a read in a batch, and the handle then sends it again. If the caller has written in the meantime, that second
 * call would return the later rows. So the handle tracks each read until its batch is answered, and sends it alone before a
 * write to its table. The write waits for nothing.
 *
 * Tables are compared by the names in the calls, because a handle does not resolve aliases.
 */

import assert from 'node:assert/strict'
import type { BatchedRead } from '../api/operations/reads/read-batches.ts'
import { Queue } from '../base/containers/queue.ts'
import type { Waiting } from './batcher.ts'

export type PendingRead = Waiting & {
  readonly read: BatchedRead
  /** The position among the handle's batched reads. */
  readonly number: number
  /** The read has been answered or sent alone, so the handle will not send it again. */
  isFinal: boolean
}

export class DeclinableReads {
  /** The reads of each table in call order. Batches may be answered out of order, so a queue can hold final reads behind its first one. */
  readonly #byTable = new Map<unknown, Queue<PendingRead>>()

  get isEmpty(): boolean {
    return this.#byTable.size === 0
  }

  add(pending: PendingRead): void {
    assert(!pending.isFinal, 'a final read would never leave its queue')
    const table = pending.read[1]
    const queue = this.#byTable.get(table) ?? new Queue()
    if (queue.length === 0) this.#byTable.set(table, queue)
    queue.push(pending)
  }

  /** Marks a read as final, and stops tracking it. */
  finish(pending: PendingRead): void {
    pending.isFinal = true
    const table = pending.read[1]
    const queue = this.#byTable.get(table)
    while (queue?.first?.isFinal === true) queue.shift()
    if (queue?.length === 0) this.#byTable.delete(table)
  }

  /** Finishes and returns the reads of the written tables whose numbers are below `end`. */
  take(end: number, isWritten: (table: unknown) => boolean): PendingRead[] {
    const taken: PendingRead[] = []
    for (const [table, queue] of this.#byTable) {
      if (!isWritten(table)) continue
      for (let next = queue.first; next !== undefined && next.number < end; next = queue.first) {
        taken.push(next)
        this.finish(next)
      }
    }
    return taken
  }
}
