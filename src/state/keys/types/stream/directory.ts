/** Named objects in a tree, ordered by name: the consumer groups of a stream, and the consumers of a group. */
import type { ByteString } from '../../../../base/bytes.ts'
import type { Pages } from '../aggregate/pages.ts'
import { Tree } from '../aggregate/tree.ts'

type Encodable = { encode(): ByteString }
/** `stored`: the result of `encode`; null for a new object. */
type Decode<Value> = (name: ByteString, stored: ByteString | null) => Value
type Opened<Value> = { readonly value: Value; readonly element: ByteString | null }

const TERMINATOR = '\0\0'

/** Escapes NUL, so that keys sort as names do and none is a prefix of another. */
function keyOf(name: ByteString): ByteString {
  return name.replaceAll('\0', '\0\xff') + TERMINATOR
}

export class Directory<Value extends Encodable> {
  readonly #tree: Tree
  readonly #decode: Decode<Value>
  readonly #opened = new Map<ByteString, Opened<Value>>()

  constructor(pages: Pages, root: ByteString | null, decode: Decode<Value>) {
    this.#tree = new Tree(pages, root, 'ordered')
    this.#decode = decode
  }

  /** The number of objects, excluding those that the current command created. */
  get count(): number {
    return this.#tree.count
  }

  prefetch(names: readonly ByteString[]): void {
    this.#tree.prefetch(names.map(keyOf))
  }

  get(name: ByteString): Value | null {
    const known = this.#opened.get(name)
    if (known !== undefined) return known.value
    const key = keyOf(name)
    const element = this.#tree.find(key)
    if (element === null) return null
    const value = this.#decode(name, element.slice(key.length))
    this.#opened.set(name, { value, element })
    return value
  }

  /** Returns read-only copies of all objects. */
  all(): Value[] {
    return this.#tree.slice(0, this.count).map((element) => {
      const end = element.indexOf(TERMINATOR)
      return this.#decode(
        element.slice(0, end).replaceAll('\0\xff', '\0'),
        element.slice(end + TERMINATOR.length),
      )
    })
  }

  create(name: ByteString): Value {
    const value = this.#decode(name, null)
    this.#opened.set(name, { value, element: null })
    return value
  }

  delete(name: ByteString): void {
    this.#opened.delete(name)
    this.#tree.removeKey(keyOf(name))
  }

  /** Writes the changed objects back to the tree and returns its root. Call it once. */
  encode(): ByteString {
    for (const [name, { value, element }] of this.#opened) {
      const key = keyOf(name)
      const changed = key + value.encode()
      if (element === null) this.#tree.add(changed)
      else if (changed !== element) this.#tree.replace(this.#tree.rankOf(key), changed)
    }
    return this.#tree.encode()
  }

  clear(): void {
    this.#tree.remove(0, this.count)
  }
}
