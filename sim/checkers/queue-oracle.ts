/**
 * A list used as a job queue. One producer pushes serial numbers; consumers take them with BLPOP, or with BLMOVE into a second
 * list. No job may be delivered twice, invented or reordered, and only a BLPOP without a reply may make one disappear.
 */
import assert from 'node:assert/strict'

export type PushOutcome = 'acknowledged' | 'unknown' | 'refused'

export class QueueOracle {
  readonly #pushes: PushOutcome[] = []
  readonly #popped = new Set<number>()
  readonly #moved = new Set<number>()
  #unknownPops = 0

  get delivered(): number {
    return this.#popped.size + this.#moved.size
  }

  nextJob(): number {
    return this.#pushes.push('unknown') - 1
  }

  pushed(job: number, outcome: PushOutcome): void {
    this.#pushes[job] = outcome
  }

  received(job: number, how: 'popped' | 'moved'): void {
    assert(!this.#popped.has(job) && !this.#moved.has(job), `job ${job} was delivered twice`)
    const jobs = how === 'popped' ? this.#popped : this.#moved
    jobs.add(job)
  }

  popUnanswered(): void {
    this.#unknownPops += 1
  }

  /** Checks the contents of the two lists after all clients have stopped. */
  check(waiting: readonly number[], done: readonly number[]): void {
    const stored = [...done, ...waiting]
    const found = new Set([...stored, ...this.#popped])
    assert.equal(found.size, stored.length + this.#popped.size, 'a job is in two places')
    for (const job of found)
      assert(
        (this.#pushes[job] ?? 'refused') !== 'refused',
        `job ${job} exists, but its push was refused or never sent`,
      )
    const inDone = new Set(done)
    for (const job of this.#moved)
      assert(inDone.has(job), `job ${job} was moved, but is not in the target list`)
    const order = stored.filter((job) => this.#pushes[job] === 'acknowledged')
    assert(
      order.every((job, at) => at === 0 || job > (order[at - 1] as number)),
      `jobs are out of order: ${order.join()}`,
    )
    const lost = [...this.#pushes.keys()].filter(
      (job) => this.#pushes[job] === 'acknowledged' && !found.has(job),
    )
    assert(
      lost.length <= this.#unknownPops,
      `jobs ${lost.join()} are lost, with ${this.#unknownPops} unanswered pops`,
    )
  }
}
