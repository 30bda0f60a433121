/**
 * The expiring fields of a hash during one command: a counted tree of `expireMs:u64 field`.
 *
 * An expired field stays stored until maintenance deletes it, and commands skip it meanwhile. The tree gives the number of
 * such fields in O(log N), and the order in which to delete them.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { type FieldExpiryRecord, NO_EXPIRY } from '../../record.ts'
import { expiryTreeVersion, memberPrefix, readU64, u64Bytes } from '../../record-keys.ts'
import type { KvTransaction } from '../../transaction.ts'
import type { AggregateKey } from './aggregate-key.ts'
import { type PageOwner, Pages } from './pages.ts'
import { Tree } from './tree.ts'

const TIME_BYTES = 8

/** The expiry of a field before the command and now. */
type Change = { readonly before: number; readonly after: number }

export class FieldExpiries {
  readonly #transaction: KvTransaction
  readonly #firstMs: number
  readonly #pages: Pages<PageOwner>
  /** Changes reach the tree only in `save`. */
  readonly #tree: Tree
  readonly #changes = new Map<ByteString, Change>()
  #inline: ReadonlyMap<ByteString, number> | null = null
  #storedExpired: number | null = null
  #removedExpired = 0

  constructor(key: AggregateKey) {
    const { transaction, entry } = key
    const stored = key.stored?.fieldExpiry ?? null
    const version = (): number => expiryTreeVersion(key.version())
    const prefix = (): ByteString => memberPrefix(entry.slot, version())
    this.#transaction = transaction
    this.#firstMs = stored?.firstMs ?? Number.POSITIVE_INFINITY
    this.#pages = new Pages({ transaction, entry, stored, version, prefix })
    this.#tree = new Tree(this.#pages, this.#pages.body, 'ordered')
  }

  /** False if the tree has pages. An inline hash cannot own pages. */
  get isInline(): boolean {
    return this.#tree.isInline
  }

  /** The number of stored fields that have expired. */
  get expiredCount(): number {
    this.#storedExpired ??= this.#countExpired()
    return this.#storedExpired - this.#removedExpired
  }

  /** Returns up to `limit` expired fields, earliest first, ignoring the changes of this command. */
  expiredFields(limit: number): ByteString[] {
    return this.#tree.slice(0, Math.min(limit, this.expiredCount)).map((item) => item.slice(TIME_BYTES))
  }

  /** The expiry of a field of an inline hash. In other hashes, each member record stores its own expiry. */
  ofInlineField(field: ByteString): number {
    this.#inline ??= new Map(
      this.#tree.slice(0, this.#tree.count).map((item) => [item.slice(TIME_BYTES), readU64(item, 0)]),
    )
    return this.#changes.get(field)?.after ?? this.#inline.get(field) ?? NO_EXPIRY
  }

  /** `nextMs` must be in the future, or NO_EXPIRY. */
  change(field: ByteString, currentMs: number, nextMs: number): void {
    if (currentMs === nextMs) return
    if (this.#transaction.isPast(currentMs)) this.#removedExpired += 1
    this.#changes.set(field, { before: this.#changes.get(field)?.before ?? currentMs, after: nextMs })
  }

  /** Writes the changed pages of a hash with `fieldCount` stored fields. Null if no field has an expiry. */
  save(fieldCount: number): FieldExpiryRecord | null {
    const tree = this.#tree
    const added: ByteString[] = []
    const removed: ByteString[] = []
    for (const [field, { before, after }] of this.#changes) {
      if (before === after) continue
      if (before !== NO_EXPIRY) removed.push(u64Bytes(before) + field)
      if (after !== NO_EXPIRY) added.push(u64Bytes(after) + field)
    }
    tree.prefetch([...added, ...removed])
    // An inline tree applies removals first, so that it does not temporarily outgrow the key record. A paged tree applies
    // additions first, because a removal can drop a leaf and direct later additions to pages that are not loaded.
    if (tree.isInline) for (const item of removed.splice(0)) tree.removeKey(item)
    for (const item of added) tree.add(item)
    for (const item of removed) tree.removeKey(item)
    const timeAt = (rank: number): number => readU64(tree.at(rank), 0)
    const firstMs = tree.count > 0 ? timeAt(0) : NO_EXPIRY
    const lastMs = tree.count > 0 && tree.count === fieldCount ? timeAt(tree.count - 1) : NO_EXPIRY
    const body = this.#pages.write() + tree.encode()
    return tree.count === 0 ? null : { firstMs, lastMs, body }
  }

  #countExpired(): number {
    const { timeMs, nowMs } = this.#transaction
    if (this.#firstMs > nowMs) return 0
    const byClock = this.#tree.rankOf(u64Bytes(nowMs + 1))
    const isReached = this.#transaction.isPast(readU64(this.#tree.at(byClock - 1), 0))
    return isReached ? byClock : this.#tree.rankOf(u64Bytes(timeMs + 1))
  }
}
