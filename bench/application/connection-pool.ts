/** A pool of PostgreSQL connections, and the search for its best size. On few cores, a connection per caller is often not the fastest. */

const SIZES = [2, 4, 8, 16, 32]

/** Lends the numbers of connections in order of arrival. */
export class ConnectionPool {
  #free: number[] = []
  readonly #waiting: ((connection: number) => void)[] = []

  constructor(size: number) {
    this.resize(size)
  }

  /** No connection may be in use. */
  resize(size: number): void {
    this.#free = Array.from({ length: size }, (_, connection) => connection)
  }

  async use<Result>(work: (connection: number) => Promise<Result>): Promise<Result> {
    const connection =
      this.#free.pop() ?? (await new Promise<number>((resolve) => this.#waiting.push(resolve)))
    try {
      return await work(connection)
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#free.push(connection)
      else next(connection)
    }
  }

  /** Keeps the size with the highest rate, and returns it. Sizes are tried upwards and then downwards, so that a drift favours none. */
  async tune(callers: number, measureRate: (size: number) => Promise<number>): Promise<number> {
    const trials = [...SIZES.filter((size) => size < callers), callers].map((size) => ({ size, rate: 0 }))
    for (const trial of [...trials, ...trials.toReversed()]) {
      this.resize(trial.size)
      trial.rate += (await measureRate(trial.size)) / 2
    }
    const best = trials.reduce((left, right) => (right.rate > left.rate ? right : left))
    const rates = trials.map(({ size, rate }) => `${size}: ${Math.round(rate)}/s`)
    console.error(`PostgreSQL uses a pool of ${best.size} for ${callers} callers (${rates.join(', ')})`)
    this.resize(best.size)
    return best.size
  }
}
