/**
 * Keeps the call order of commands that share a key, although each may go to a different host or be retried. A read
 * waits for the earlier writes of its keys, and a write for all earlier commands on them. A barrier, such as FLUSHALL,
 * waits for every earlier command, and every later command waits for it.
 */

type Queue = {
  /** Resolves when the last write and everything before it have ended. */
  write: Promise<unknown> | undefined
  /** Resolves when every command has ended. */
  all: Promise<unknown>
  pending: number
}

export type Turn = { readonly after: Promise<unknown> | undefined; readonly leave: () => void }

/**
 * A pseudo-key that acts as a read-write lock: every command with keys holds it in shared mode, and a barrier holds it
 * exclusively.
 */
const ALL_KEYS = Symbol('all keys')
type Claim = readonly [key: string | typeof ALL_KEYS, isExclusive: boolean]

export class KeyOrder {
  readonly #queues = new Map<Claim[0], Queue>()

  enter(keys: ReadonlySet<string>, isWrite: boolean): Turn {
    return this.#claim([[ALL_KEYS, false], ...[...keys].map((key): Claim => [key, isWrite])])
  }

  barrier(): Turn {
    return this.#claim([[ALL_KEYS, true]])
  }

  #claim(claims: readonly Claim[]): Turn {
    const ended = Promise.withResolvers<void>()
    const earlier: Promise<unknown>[] = []
    for (const [key, isExclusive] of claims) {
      const queue = this.#queues.get(key)
      const blocker = isExclusive ? queue?.all : queue?.write
      if (blocker !== undefined) earlier.push(blocker)
      const all = queue === undefined ? ended.promise : queue.all.then(() => ended.promise)
      const write = isExclusive ? all : queue?.write
      this.#queues.set(key, { write, all, pending: (queue?.pending ?? 0) + 1 })
    }
    const leave = (): void => {
      ended.resolve()
      for (const [key] of claims) {
        const queue = this.#queues.get(key) as Queue
        if (--queue.pending === 0) this.#queues.delete(key)
      }
    }
    return { after: earlier.length === 0 ? undefined : Promise.all(earlier), leave }
  }
}
