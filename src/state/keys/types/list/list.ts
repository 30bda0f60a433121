/** A list that is open for the duration of one command. Its elements are stored in a tree that is indexed by position. */
import type { ByteString } from '../../../../base/bytes.ts'
import { ValueType } from '../../record.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { AggregateKey, openKey } from '../aggregate/aggregate-key.ts'
import { checkValueSize } from '../aggregate/limits.ts'
import { Pages } from '../aggregate/pages.ts'
import { Tree } from '../aggregate/tree.ts'

export class List {
  readonly key: AggregateKey
  readonly elements: Tree
  readonly #pages: Pages

  constructor(transaction: KvTransaction, entry: KeyEntry, mode?: 'replace') {
    this.key = new AggregateKey(transaction, entry, ValueType.list, mode)
    this.#pages = new Pages(this.key)
    this.elements = new Tree(this.#pages, this.#pages.body, 'positional')
  }

  get count(): number {
    return this.elements.count
  }

  push(isTail: boolean, element: ByteString): void {
    checkValueSize(this.key.transaction, element)
    this.elements.insert(isTail ? this.count : 0, element)
  }

  /** Removes up to `most` elements and returns them in the order of removal. */
  pop(isTail: boolean, most: number): ByteString[] {
    const { count } = this
    const from = isTail ? Math.max(0, count - most) : 0
    const to = isTail ? count : Math.min(count, most)
    const popped = this.elements.slice(from, to)
    this.elements.remove(from, to)
    return isTail ? popped.reverse() : popped
  }

  save(...events: readonly string[]): void {
    this.#pages.save(this.count, this.elements.encode(), events)
  }
}

export function openList(transaction: KvTransaction, key: ByteString): List {
  return new List(transaction, openKey(transaction, key))
}
