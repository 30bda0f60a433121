/**
 * The tree pages of one aggregate during one command: a read cache and a write buffer.
 * The format is in docs/internals/formats/keyspace.md, "Trees".
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../../base/bytes.ts'
import { makeMember, memberValue } from '../../record.ts'
import { garbagePageKey, pageKey, readU64, u64Bytes } from '../../record-keys.ts'
import type { AggregateKey } from './aggregate-key.ts'
import { loaded, requireReads } from './control-flow.ts'
import { TreeNode } from './packed-node.ts'

type Page = {
  node: TreeNode
  readonly stored: ByteString | null
  state: 'clean' | 'dirty' | 'freed'
}

/** The owner of the pages: an aggregate's key, or the field expiry tree of a hash. */
export type PageOwner = Pick<AggregateKey, 'transaction' | 'entry' | 'prefix' | 'version'> & {
  readonly stored: { readonly body: ByteString } | null
}

export class Pages<Owner extends PageOwner = AggregateKey> {
  readonly key: Owner
  readonly #pages = new Map<number, Page>()
  readonly #discarded: number[] = []
  #nextPage: number

  /** An aggregate's body starts with its next page number. */
  constructor(key: Owner) {
    this.key = key
    this.#nextPage = key.stored === null ? 0 : readU64(key.stored.body, 0)
  }

  /** The part of the body that follows the page number; null for a new aggregate. */
  get body(): ByteString | null {
    return this.key.stored?.body.slice(8) ?? null
  }

  recordKey(id: number): ByteString {
    return pageKey(this.key.prefix(), id)
  }

  /** Returns undefined if the page is not in memory; the transaction records the miss. */
  peek(id: number): TreeNode | undefined {
    const page = this.#pages.get(id)
    if (page !== undefined) return page.node
    const stored = this.key.transaction.get(this.recordKey(id))
    if (stored === undefined) return undefined
    assert(stored !== null, 'a tree references a missing page')
    const node = new TreeNode(memberValue(stored))
    this.#pages.set(id, { node, stored, state: 'clean' })
    return node
  }

  load(id: number): TreeNode {
    return loaded(this.peek(id))
  }

  loadAll(ids: readonly number[]): readonly TreeNode[] {
    const nodes = ids.map((id) => this.peek(id))
    if (nodes.includes(undefined)) requireReads(this.key.transaction)
    return nodes as TreeNode[]
  }

  /** Loads a page that the caller will modify. */
  change(id: number): TreeNode {
    const node = this.load(id)
    this.#page(id).state = 'dirty'
    return node
  }

  /** Gives a loaded page new contents. */
  replace(id: number, node: TreeNode): void {
    const page = this.#page(id)
    page.node = node
    page.state = 'dirty'
  }

  create(node: TreeNode): number {
    this.#pages.set(this.#nextPage, { node, stored: null, state: 'dirty' })
    return this.#nextPage++
  }

  /** Deletes a loaded page, but not its children. */
  free(id: number): void {
    this.#page(id).state = 'freed'
  }

  /** Deletes a subtree without reading it: garbage collection removes the pages that are not loaded. */
  discard(id: number): void {
    const page = this.#pages.get(id)
    if (page === undefined) {
      this.#discarded.push(id)
      return
    }
    page.state = 'freed'
    const { node } = page
    if (node.height > 0) for (let index = 0; index < node.length; index++) this.discard(node.pageOf(index))
  }

  /** Writes the changed pages and the key record. */
  save(this: Pages, count: number, body: ByteString, events: readonly string[]): void {
    this.key.save(count, this.write() + body, events)
  }

  /** Writes the changed pages, and returns the encoded next page number. */
  write(): ByteString {
    const { transaction, entry } = this.key
    for (const [id, { node, stored, state }] of this.#pages) {
      if (state === 'clean') continue
      const value = state === 'freed' ? null : makeMember(node.bytes)
      if (value !== stored) transaction.write(entry.slot, this.recordKey(id), value, stored)
    }
    for (const id of this.#discarded)
      transaction.write(entry.slot, garbagePageKey(entry.slot, this.key.version(), id), '', null)
    return u64Bytes(this.#nextPage)
  }

  #page(id: number): Page {
    return this.#pages.get(id) ?? assert.fail('the page is not loaded')
  }
}
