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
const PAUSE_LOOKS_MAX = 40

export class RowPace {
  #rows = 0
  #quietLooks = 0
  /** The longest recent pause. Older pauses decay. */
  #pauseLooks = 1
  #rowsPerLook = 0

  /** `rows` is the current total. */
  look(rows: number): void {
    const came = rows - this.#rows
    this.#rows = rows
    this.#quietLooks += 1
    if (came <= 0) return
    this.#pauseLooks = Math.max(Math.min(this.#quietLooks, PAUSE_LOOKS_MAX), this.#pauseLooks / 2)
    this.#rowsPerLook = came / this.#quietLooks
    this.#quietLooks = 0
  }

  /** The number of new rows expected within `looks` polls; 0 once the load has ended. */
  expectedWithin(looks: number): number {
    return this.#quietLooks > this.#pauseLooks * PAUSE_FACTOR ? 0 : this.#rowsPerLook * looks
  }
}
