/**
 * A map of the calls in progress, which lets finished ones be collected young.
 *
 * When V8 resizes a `Map`, the old table keeps its entries and a link to the new one. Once a table is in the old generation, that
 * chain retains every later entry until a full collection. Copying the map now and then ends the chain.
 */

const DELETIONS_PER_COPY = 64

export class InFlight<Key, Value = void> {
  #map = new Map<Key, Value>()
  #deletions = 0

  get size(): number {
    return this.#map.size
  }

  has(key: Key): boolean {
    return this.#map.has(key)
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key)
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value)
  }

  delete(key: Key): boolean {
    if (!this.#map.delete(key)) return false
    // A larger map is copied less often, so a deletion takes constant time on average.
    if (++this.#deletions >= DELETIONS_PER_COPY + 4 * this.#map.size) {
      this.#map = new Map(this.#map)
      this.#deletions = 0
    }
    return true
  }

  clear(): void {
    this.#map = new Map()
  }

  /** A copy, in the order of insertion. */
  keys(): Key[] {
    return [...this.#map.keys()]
  }

  values(): Value[] {
    return [...this.#map.values()]
  }
}
