/**
 * A sorted set that is open for the duration of one command: a tree ordered by score and member. When the tree first
 * outgrows the key record, the set also gets one index record per member, which holds the score.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { makeMember, memberValue, ValueType } from '../../record.ts'
import { memberKey, scoreIndexBounds } from '../../record-keys.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { AggregateKey, openKey } from '../aggregate/aggregate-key.ts'
import { loaded, requireReads } from '../aggregate/control-flow.ts'
import type { Member, MemberIndex } from '../aggregate/member-index.ts'
import { Pages } from '../aggregate/pages.ts'
import { type RankRange, Tree } from '../aggregate/tree.ts'
import { memberPart, SCORE_BYTES, scoreBytes, scoreOf, scorePart } from './scores.ts'

/** The encoded score of a member before the command and now. */
type Change = { readonly before: ByteString | null; after: ByteString | null }

export class SortedSet {
  readonly key: AggregateKey
  /** Changes made with `put` are applied to this tree only when `save` runs. */
  readonly elements: Tree
  /** Null while the set is inline. */
  readonly index: MemberIndex | null
  readonly #pages: Pages
  readonly #scores = new Map<ByteString, Change>()

  constructor(transaction: KvTransaction, entry: KeyEntry, mode?: 'replace') {
    this.key = new AggregateKey(transaction, entry, ValueType.sortedSet, mode)
    this.#pages = new Pages(this.key)
    this.elements = new Tree(this.#pages, this.#pages.body, 'ordered')
    this.index = this.key.hasMembers ? { ...scoreIndexBounds(this.key.prefix()), slot: entry.slot } : null
  }

  get count(): number {
    return this.elements.count
  }

  /** All members with their encoded scores. */
  entries(): Member[] {
    return this.elements.slice(0, this.count).map((element) => [memberPart(element), scorePart(element)])
  }

  /** Loads the scores of many members with one fetch. */
  prefetch(members: Iterable<ByteString>): void {
    if (this.index === null) return
    for (const member of members) this.#peek(member)
    requireReads(this.key.transaction)
  }

  score(member: ByteString): number | null {
    const { after } = loaded(this.#peek(member))
    return after === null ? null : scoreOf(after)
  }

  /** Sets a score, or removes the member if `score` is null. */
  put(member: ByteString, score: number | null): void {
    loaded(this.#peek(member)).after = score === null ? null : scoreBytes(score)
  }

  /** Removes a range immediately and returns its elements. The caller may call only `save` afterwards. */
  take({ from, to }: RankRange): ByteString[] {
    const removed = this.elements.slice(from, to)
    this.elements.remove(from, to)
    for (const element of removed) this.#writeIndex(memberPart(element), scorePart(element), null)
    return removed
  }

  /** Fills an empty set. The caller may call only `save` afterwards. */
  fill(sortedElements: readonly ByteString[]): void {
    this.elements.fill(sortedElements)
  }

  save(...events: readonly string[]): void {
    const added: ByteString[] = []
    const removed: ByteString[] = []
    for (const [member, { before, after }] of this.#scores) {
      if (before === after) continue
      if (before !== null) removed.push(before + member)
      if (after !== null) added.push(after + member)
      this.#writeIndex(member, before, after)
    }
    const { elements } = this
    elements.prefetch([...added, ...removed])
    // Additions first: a removal can drop a leaf, which would direct later additions to pages that are not loaded.
    for (const element of added) elements.add(element)
    for (const element of removed) elements.removeKey(element)
    if (this.index === null && !elements.isInline) this.#buildIndex()
    this.#pages.save(this.count, elements.encode(), events)
  }

  #buildIndex(): void {
    const { transaction, entry } = this.key
    const { prefix } = scoreIndexBounds(this.key.prefix())
    this.elements.search({ from: 0, to: this.count }, false, (element) => {
      transaction.write(
        entry.slot,
        memberKey(prefix, memberPart(element)),
        makeMember(scorePart(element)),
        null,
      )
      return true
    })
  }

  #writeIndex(member: ByteString, before: ByteString | null, after: ByteString | null): void {
    if (this.index === null) return
    const { slot, prefix } = this.index
    const [old, value] = [before, after].map((score) => (score === null ? null : makeMember(score)))
    this.key.transaction.write(slot, memberKey(prefix, member), value ?? null, old)
  }

  #peek(member: ByteString): Change | undefined {
    const known = this.#scores.get(member)
    if (known !== undefined) return known
    const before = this.#storedScore(member)
    if (before === undefined) return undefined
    const change = { before, after: before }
    this.#scores.set(member, change)
    return change
  }

  #storedScore(member: ByteString): ByteString | null | undefined {
    if (this.index !== null) {
      const stored = this.key.transaction.get(memberKey(this.index.prefix, member))
      return typeof stored === 'string' ? memberValue(stored) : stored
    }
    const element = this.elements.findInline(SCORE_BYTES, member)
    return element === null ? null : scorePart(element)
  }
}

export function openSortedSet(transaction: KvTransaction, key: ByteString): SortedSet {
  return new SortedSet(transaction, openKey(transaction, key))
}
