/**
 * Whether a shard is still being filled: batches of a slow client come seconds apart, and an index that is built in between is soon
 * built again. Told from the pauses between the last rows, in looks from time to time: who was never quiet for longer than
 * one look is done after three, and a client that sends a batch every two seconds is waited for a little longer than that.
 *
 * Failure model: whoever pauses for longer than ever before has an index built that does not last.
 */

/** How much longer than the last ones a pause is when it is the end. */
const PAUSE_FACTOR = 2
/** Whoever was quiet for longer had stopped: what comes then is something new. */
const PAUSE_LOOKS_MAX = 40

export class RowPace {
  #rows = 0
  #quietLooks = 0
  /** The longest pause, older ones counting for less and less. */
  #pauseLooks = 1
  #rowsPerLook = 0

  /** `rows`: all that there are now. */
  look(rows: number): void {
    const came = rows - this.#rows
    this.#rows = rows
    this.#quietLooks += 1
    if (came <= 0) return
    this.#pauseLooks = Math.max(Math.min(this.#quietLooks, PAUSE_LOOKS_MAX), this.#pauseLooks / 2)
    this.#rowsPerLook = came / this.#quietLooks
    this.#quietLooks = 0
  }

  /** How many more there will be after as many looks; 0 once it is quiet. */
  expectedWithin(looks: number): number {
    return this.#quietLooks > this.#pauseLooks * PAUSE_FACTOR ? 0 : this.#rowsPerLook * looks
  }
}
