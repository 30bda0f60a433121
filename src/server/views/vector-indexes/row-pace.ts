/**
 * Estimates whether a shard is still being loaded. A slow client's batches arrive seconds apart, and an index
 * built in between would soon be rebuilt. The estimate uses recent pauses, measured in polls: a client that
 * never paused for more than one poll counts as finished after three, and one that sends a batch every two
 * seconds gets a longer wait.
 *
 * Failure model: an unusually long pause triggers an index build that is soon superseded.
 */

/** A pause this many times longer than recent ones ends the load. */
const PAUSE_FACTOR = 2
/** Rows that arrive after a longer pause start a new load. */
const PAUSE_POLLS_MAX = 40

export class RowPace {
  #rows = 0
  #idlePolls = 0
  /** The longest recent pause. Older pauses decay. */
  #pausePolls = 1
  #rowsPerPoll = 0

  /** Accounts for polls that were skipped because no rows arrived. */
  skip(polls: number): void {
    this.#idlePolls += polls
  }

  /** `rows` is the current total. */
  poll(rows: number): void {
    const added = rows - this.#rows
    this.#rows = rows
    this.#idlePolls += 1
    if (added <= 0) return
    this.#pausePolls = Math.max(Math.min(this.#idlePolls, PAUSE_POLLS_MAX), this.#pausePolls / 2)
    this.#rowsPerPoll = added / this.#idlePolls
    this.#idlePolls = 0
  }

  /** The number of new rows expected within `polls` polls; 0 once the load has ended. */
  expectedWithin(polls: number): number {
    return this.#idlePolls > this.#pausePolls * PAUSE_FACTOR ? 0 : this.#rowsPerPoll * polls
  }
}
