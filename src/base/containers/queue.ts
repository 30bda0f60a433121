/** A FIFO queue. Unlike that of an array, its `shift` takes constant time at any length. */

const COMPACT_AT = 1_024

export class Queue<Item> {
  #items: (Item | undefined)[] = []
  #head = 0

  get length(): number {
    return this.#items.length - this.#head
  }

  get first(): Item | undefined {
    return this.#items[this.#head]
  }

  at(index: number): Item | undefined {
    return this.#items[this.#head + index]
  }

  push(item: Item): void {
    this.#items.push(item)
  }

  shift(): Item | undefined {
    if (this.length === 0) return undefined
    const item = this.#items[this.#head]
    this.#items[this.#head++] = undefined
    if (this.#head >= COMPACT_AT && this.#head >= this.length) this.prepend([])
    return item
  }

  pop(): Item | undefined {
    return this.length === 0 ? undefined : this.#items.pop()
  }

  prepend(items: readonly Item[]): void {
    this.#items = (items as readonly (Item | undefined)[]).concat(this.#items.slice(this.#head))
    this.#head = 0
  }

  toArray(): Item[] {
    return this.#items.slice(this.#head) as Item[]
  }

  takeAll(): Item[] {
    const items = this.toArray()
    this.#items = []
    this.#head = 0
    return items
  }
}
