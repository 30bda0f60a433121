/**
 * Accepts the replies to one connection's concurrent reads in command order.
 *
 * A replica executes the reads that reach it on one route in order (replica/read/read-lanes.ts). A read that is retried,
 * redirected or routed differently has no such order, so it and all later reads in flight are discarded and repeated. The oldest
 * read has no predecessor to contradict and keeps its reply, which guarantees progress.
 */

import { Queue } from '../../../base/containers/queue.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Reply } from '../../../state/keys/reply.ts'

/** The limit on replies that wait for an earlier read. Further ones are discarded. */
const HELD_BYTES_MAX = 8 * 1024 * 1024

export type OrderedRead = {
  readonly serial: number
  /** The read has started, and is neither answered nor discarded. */
  readonly isOpen: boolean
  /** The reply, while it waits for earlier reads. */
  held: { readonly reply: Reply; readonly bytes: number } | null
}

type Callbacks<Read> = {
  /** Must close the read, or pass it to `discard`. */
  readonly accept: (read: Read, reply: Reply) => void
  readonly close: (read: Read) => void
}

export class ReadOrder<Read extends OrderedRead> {
  readonly #callbacks: Callbacks<Read>
  readonly #started = new Queue<Read>()
  /** For each group: the highest serial dispatched to it, and the latest route. */
  readonly #routes = new Map<GroupId, { serial: number; route: number }>()
  #discarded: Read[] = []
  /** Replies to reads with this or a higher serial are discarded. */
  #repeatFrom = Number.POSITIVE_INFINITY
  #heldBytes = 0
  #isAdvancing = false

  constructor(callbacks: Callbacks<Read>) {
    this.#callbacks = callbacks
  }

  get hasDiscarded(): boolean {
    return this.#discarded.length > 0
  }

  start(read: Read): void {
    this.#started.push(read)
  }

  /** Call for each attempt of a read. */
  dispatched({ serial }: Read, group: GroupId, route: number): void {
    const last = this.#routes.get(group)
    if (last === undefined) {
      this.#routes.set(group, { serial, route })
      return
    }
    if (serial <= last.serial || route !== last.route) {
      const oldest = (this.#oldest() as Read).serial
      if (last.serial >= oldest) this.repeatFrom(Math.max(serial, oldest + 1))
    }
    last.serial = Math.max(last.serial, serial)
    last.route = route
  }

  answered(read: Read, reply: Reply, bytes: number): void {
    if (this.mustRepeat(read)) this.discard(read)
    else if (this.#oldest() === read) this.#callbacks.accept(read, reply)
    else if (this.#heldBytes >= HELD_BYTES_MAX) this.discard(read)
    else {
      read.held = { reply, bytes }
      this.#heldBytes += bytes
    }
  }

  /** Accepts the held replies whose predecessors are closed. */
  advance(): void {
    if (this.#isAdvancing) return
    this.#isAdvancing = true
    for (let read = this.#oldest(); read !== undefined && read.held !== null; read = this.#oldest())
      this.#callbacks.accept(read, this.#takeReply(read))
    this.#isAdvancing = false
  }

  mustRepeat({ serial }: Read): boolean {
    return serial >= this.#repeatFrom
  }

  repeatFrom(serial: number): void {
    if (serial >= this.#repeatFrom) return
    this.#repeatFrom = serial
    for (const read of this.#started.toArray()) {
      if (read.held === null || read.serial < serial) continue
      this.#takeReply(read)
      this.discard(read)
    }
  }

  /** Closes a read that has no attempt in flight. It and all later reads will be repeated. */
  discard(read: Read): void {
    this.repeatFrom(read.serial)
    this.#discarded.push(read)
    this.#callbacks.close(read)
  }

  /** Call when no read is open. Returns the reads to repeat in order, or null if there are none. */
  takeDiscarded(): Read[] | null {
    this.#repeatFrom = Number.POSITIVE_INFINITY
    if (!this.hasDiscarded) return null
    this.#started.takeAll()
    this.#routes.clear()
    return this.#discarded.splice(0).toSorted((left, right) => left.serial - right.serial)
  }

  #oldest(): Read | undefined {
    while (this.#started.first?.isOpen === false) this.#started.shift()
    return this.#started.first
  }

  #takeReply(read: Read): Reply {
    const { reply, bytes } = read.held as NonNullable<Read['held']>
    read.held = null
    this.#heldBytes -= bytes
    return reply
  }
}
