/** SORT and SORT_RO. */

import type { ByteString } from '../../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../../base/feature-versions.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { recordType, stringValue, ValueType } from '../../record.ts'
import { error, type Reply } from '../../reply.ts'
import { slotOf } from '../../slot.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { openKeys } from '../aggregate/aggregate-key.ts'
import { integer } from '../aggregate/arguments.ts'
import { fail, guarded, mapTogether, requireReads } from '../aggregate/control-flow.ts'
import { parseDouble, parseLenient } from '../aggregate/doubles.ts'
import { checkElementCount, checkValueSize, withinReplyLimit } from '../aggregate/limits.ts'
import { hashOf } from '../hash/hashes.ts'
import { List } from '../list/list.ts'
import { nameOf, setOf, setReply } from '../set/sets.ts'
import { memberPart } from '../sorted-set/scores.ts'
import { SortedSet } from '../sorted-set/sorted-set.ts'

const NOT_A_NUMBER = error("ERR One or more scores can't be converted into double")
const OTHER_GROUP = error("CROSSSLOT Keys in request don't hash to the same slot")

type Options = {
  isDescending: boolean
  isAlphabetic: boolean
  /** A BY pattern without `*` was given. */
  isUnsorted: boolean
  offset: number
  limit: number
  by: ByteString | null
  readonly gets: ByteString[]
  destination: ByteString | null
}

export const sortKey = guarded((transaction, args: readonly ByteString[], mayStore: boolean): Reply => {
  const options = parseOptions(args, mayStore)
  const { destination, gets } = options
  const keys = destination === null ? [args[1] as ByteString] : [args[1] as ByteString, destination]
  checkServed(transaction, keys)
  const [source, target] = openKeys(transaction, keys) as readonly [KeyEntry, KeyEntry?]
  const elements = selectElements(transaction, source, options)
  checkElementCount(elements.length * gets.length)
  const columns = mapTogether(transaction, gets, (pattern) => lookUp(transaction, pattern, elements))
  const values =
    gets.length === 0 ? elements : elements.flatMap((_, row) => columns.map((column) => column[row] ?? null))
  withinReplyLimit(values)
  if (target === undefined) return values
  const list = new List(transaction, target, 'replace')
  for (const value of values) checkValueSize(transaction, value ?? '')
  list.elements.fill(values.map((value) => value ?? ''))
  list.save('sortstore')
  return values.length
})

function parseOptions(args: readonly ByteString[], mayStore: boolean): Options {
  const flags = { isDescending: false, isAlphabetic: false, isUnsorted: false }
  const options: Options = { ...flags, offset: 0, limit: -1, by: null, gets: [], destination: null }
  for (let at = 2; at < args.length; at++) {
    const option = (args[at] as ByteString).toLowerCase()
    const next = (): ByteString => args[++at] ?? fail(SYNTAX_ERROR)
    if (option === 'asc' || option === 'desc') options.isDescending = option === 'desc'
    else if (option === 'alpha') options.isAlphabetic = true
    else if (option === 'limit' && at + 2 < args.length)
      [options.offset, options.limit] = [integer(next()), integer(next())]
    else if (option === 'store' && mayStore) options.destination = next()
    else if (option === 'get') options.gets.push(next())
    else if (option === 'by') options.by = next()
    else fail(SYNTAX_ERROR)
    options.isUnsorted ||= options.by?.includes('*') === false
  }
  return options
}

/**
 * Rewrites a SORT command whose BY pattern disables sorting so that it sorts the elements alphabetically. Returns null for
 * any other command.
 */
export function alphabeticSort(args: readonly ByteString[]): readonly ByteString[] | null {
  const rewritten = [...args.slice(0, 2), 'alpha']
  let isUnsorted = false
  for (let at = 2; at < args.length;) {
    const option = (args[at] as ByteString).toLowerCase()
    const end = at + (option === 'limit' ? 3 : ['by', 'get', 'store'].includes(option) ? 2 : 1)
    if (option === 'by' && end <= args.length) isUnsorted ||= args[at + 1]?.includes('*') === false
    else rewritten.push(...args.slice(at, end))
    at = end
  }
  return isUnsorted ? rewritten : null
}

/** Fails unless this group serves the keys that BY and GET refer to. Routing does not take those keys into account. */
function checkServed(transaction: KvTransaction, keys: readonly ByteString[]): void {
  if (transaction.machineVersion < FEATURE_VERSIONS.aggregates) return
  if (!keys.every((key) => transaction.isHere(slotOf(key)))) fail(OTHER_GROUP)
}

/** The elements in their order, within LIMIT. Without sorting, only that range of a list or sorted set is read. */
function selectElements(transaction: KvTransaction, source: KeyEntry, options: Options): ByteString[] {
  const { isUnsorted, isDescending, offset, limit } = options
  const from = Math.max(0, offset)
  const to = limit < 0 ? Number.POSITIVE_INFINITY : from + limit
  const type = source.live === null ? null : recordType(source.live)
  if (type === ValueType.set) return orderedMembers(transaction, source, options).slice(from, to)
  const isSortedSet = type === ValueType.sortedSet
  const { elements, count } = isSortedSet ? new SortedSet(transaction, source) : new List(transaction, source)
  const read = (start: number, end: number): ByteString[] => {
    const items = elements.slice(Math.max(0, start), Math.min(count, end))
    return isSortedSet ? items.map(memberPart) : items
  }
  if (!isUnsorted) return sort(transaction, read(0, count), options).slice(from, to)
  return isDescending ? read(count - to, count - from).reverse() : read(from, to)
}

function orderedMembers(
  transaction: KvTransaction,
  source: KeyEntry,
  options: Options,
): readonly ByteString[] {
  const members = setReply(setOf(transaction, source).entries().map(nameOf)).members as ByteString[]
  if (!options.isUnsorted) return sort(transaction, members, options)
  // With STORE, sort alphabetically, because the stored result must not depend on the set's internal order.
  return options.destination === null
    ? members
    : sort(transaction, members, { ...options, by: null, isAlphabetic: true })
}

function sort(transaction: KvTransaction, elements: readonly ByteString[], options: Options): ByteString[] {
  const { by, isAlphabetic, isDescending } = options
  const weights = by === null ? elements : lookUp(transaction, by, elements)
  const rows = elements.map((element, at) => {
    const weight = weights[at] ?? null
    if (isAlphabetic) return { element, weight: weight }
    return {
      element,
      weight: weight === null ? 0 : (parseLenient(weight, parseDouble) ?? fail(NOT_A_NUMBER)),
    }
  })
  const sign = isDescending ? -1 : 1
  rows.sort(
    (a, b) => sign * (compare(a.weight, b.weight) || (isAlphabetic ? 0 : compare(a.element, b.element))),
  )
  return rows.map(({ element }) => element)
}

/** A missing weight sorts first. */
function compare(one: string | number | null, other: string | number | null): number {
  if (one === null || other === null) return Number(one !== null) - Number(other !== null)
  return one < other ? -1 : Number(one > other)
}

/**
 * Resolves a BY or GET pattern. `#` yields the element itself. Otherwise the element replaces the first `*` to form the name
 * of a string key or, with `->field`, of a hash.
 */
function lookUp(
  transaction: KvTransaction,
  pattern: ByteString,
  elements: readonly ByteString[],
): readonly (ByteString | null)[] {
  if (pattern === '#') return elements
  const star = pattern.indexOf('*')
  if (star < 0) return elements.map(() => null)
  const arrow = pattern.indexOf('->', star + 1)
  const field = arrow < 0 ? '' : pattern.slice(arrow + 2)
  const suffix = pattern.slice(star + 1, field === '' ? pattern.length : arrow)
  const keys = elements.map((element) => pattern.slice(0, star) + element + suffix)
  checkServed(transaction, keys)
  const entries = openKeys(transaction, keys)
  const wanted = field === '' ? ValueType.string : ValueType.hash
  const found = entries.map((entry) =>
    entry.live !== null && recordType(entry.live) === wanted ? entry : null,
  )
  if (field === '')
    return found.map((entry) => (entry === null ? null : stringValue(entry.live as ByteString)))
  const hashes = found.map((entry) => (entry === null ? null : hashOf(transaction, entry)))
  for (const hash of hashes) hash?.request(field)
  requireReads(transaction)
  return hashes.map((hash) => hash?.get(field) ?? null)
}
