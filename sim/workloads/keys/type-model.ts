/**
 * A seeded sequence of transactions on a set, a hash, a list, a sorted set and a stream with a consumer group, with the
 * expected replies and the expected contents after each one. The keys grow beyond one record and shrink again.
 * Written from the Redis command documentation, not from src/state/keys.
 */
import type { SimRandom } from '../../world/random.ts'

export type Words = readonly string[]
type Expected = string | number | readonly Expected[]
/** `reply`: as `showExpected` formats it. */
type Call = { readonly words: Words; readonly reply: string }
export type TypeStep = {
  readonly calls: readonly Call[]
  /** The replies to `TYPE_READS` after the calls. */
  readonly contents: readonly string[]
}

export const TYPE_TAG = '{types}'
const SET = `${TYPE_TAG}set`
const HASH = `${TYPE_TAG}hash`
const LIST = `${TYPE_TAG}list`
const SORTED = `${TYPE_TAG}sorted`
const STREAM = `${TYPE_TAG}stream`
const SPARE = `${TYPE_TAG}spare`
const MEMBERS = 400
const BATCH_MAX = 150
const STREAM_LENGTH = 300
/** Padding that makes the elements large enough for pages to split. */
const PADDING = '.'.repeat(30)

export const TYPE_READS: readonly Words[] = [
  ['SORT_RO', SET],
  ['HMGET', HASH, ...Array.from({ length: MEMBERS }, (_, field) => String(field))],
  ['LRANGE', LIST, '0', '-1'],
  ['ZRANGE', SORTED, '0', '-1', 'WITHSCORES'],
  ['XRANGE', STREAM, '-', '+'],
]

function showExpected(reply: Expected): string {
  return typeof reply === 'object' ? `[${reply.map(showExpected).join()}]` : String(reply)
}

export class TypeModel {
  readonly #random: SimRandom
  readonly #steps: TypeStep[] = []
  readonly #set = new Set<number>()
  readonly #hash = new Map<number, string>()
  readonly #scores = new Map<number, number>()
  #list: string[] = []
  /** Stream IDs are `N-0`. */
  #entries: number[] = []
  #pending: number[] = []
  #lastId = 0
  #deliveredId = 0
  #calls: Call[] = []

  constructor(random: SimRandom) {
    this.#random = random
    this.#endStep()
  }

  /** The highest step that `step` has returned. Step 0 is the empty state. */
  get lastStep(): number {
    return this.#steps.length - 1
  }

  step(number: number): TypeStep {
    while (this.lastStep < number) {
      if (this.lastStep === 0) this.#expect(['XGROUP', 'CREATE', STREAM, 'g', '0', 'MKSTREAM'], 'OK')
      const changes = [
        () => this.#changeSet(),
        () => this.#changeHash(),
        () => this.#changeList(),
        () => this.#changeSorted(),
        () => this.#changeStream(),
      ]
      for (const change of changes) if (this.#random.chance(0.5)) change()
      this.#endStep()
    }
    return this.#steps[number] as TypeStep
  }

  #endStep(): void {
    const contents: readonly Expected[] = [
      [...this.#set].sort((a, b) => a - b),
      Array.from({ length: MEMBERS }, (_, field) => this.#hash.get(field) ?? 'nil'),
      this.#list,
      this.#ranking().flat(),
      this.#entries.map(entryOf),
    ]
    this.#steps.push({ calls: this.#calls, contents: contents.map(showExpected) })
    this.#calls = []
  }

  #expect(words: readonly (string | number)[], reply: Expected): void {
    this.#calls.push({ words: words.map(String), reply: showExpected(reply) })
  }

  #batchSize(): number {
    return this.#random.between(1, this.#random.pick([3, BATCH_MAX]))
  }

  #members(): number[] {
    return [...new Set(Array.from({ length: this.#batchSize() }, () => this.#random.below(MEMBERS)))]
  }

  /** Replaces a key with a copy of itself, which leaves the old records to garbage collection. */
  #rewrite(key: string): void {
    this.#expect(['COPY', key, SPARE], 1)
    this.#expect(['RENAME', SPARE, key], 'OK')
  }

  #changeSet(): void {
    const set = this.#set
    const members = this.#members()
    const present = members.filter((member) => set.has(member)).length
    if (this.#random.chance(0.05)) {
      this.#expect(['DEL', SET], Number(set.size > 0))
      set.clear()
    } else if (this.#random.chance(0.3)) {
      this.#expect(['SREM', SET, ...members], present)
      for (const member of members) set.delete(member)
    } else {
      this.#expect(['SADD', SET, ...members], members.length - present)
      for (const member of members) set.add(member)
      if (this.#random.chance(0.1)) this.#rewrite(SET)
    }
  }

  #changeHash(): void {
    const hash = this.#hash
    const fields = this.#members()
    const present = fields.filter((field) => hash.has(field)).length
    if (this.#random.chance(0.4)) {
      this.#expect(['HDEL', HASH, ...fields], present)
      for (const field of fields) hash.delete(field)
      return
    }
    const value = `step ${this.#steps.length}`
    this.#expect(['HSET', HASH, ...fields.flatMap((field) => [field, value])], fields.length - present)
    for (const field of fields) hash.set(field, value)
  }

  #changeList(): void {
    const elements = this.#members().map((member) => `${this.#steps.length}:${member}${PADDING}`)
    this.#expect(['RPUSH', LIST, ...elements], this.#list.push(...elements))
    if (this.#random.chance(0.2)) {
      const kept = this.#batchSize()
      this.#expect(['LTRIM', LIST, -kept, -1], 'OK')
      this.#list = this.#list.slice(-kept)
    }
    if (this.#random.chance(0.1)) this.#rewrite(LIST)
  }

  #changeSorted(): void {
    const scores = this.#scores
    if (this.#random.chance(0.3)) {
      const count = this.#batchSize()
      const lowest = this.#ranking().slice(0, count)
      if (this.#random.chance(0.5)) this.#expect(['ZPOPMIN', SORTED, count], lowest.flat())
      else this.#expect(['ZREMRANGEBYRANK', SORTED, 0, count - 1], lowest.length)
      for (const [member] of lowest) scores.delete(member)
      return
    }
    const pairs = this.#members().map((member) => [this.#random.below(1_000), member] as const)
    this.#expect(['ZADD', SORTED, ...pairs.flat()], pairs.filter(([, member]) => !scores.has(member)).length)
    for (const [score, member] of pairs) scores.set(member, score)
  }

  #ranking(): (readonly [member: number, score: number])[] {
    return [...this.#scores].sort(([a, x], [b, y]) => x - y || (String(a) < String(b) ? -1 : 1))
  }

  #changeStream(): void {
    for (let left = this.#random.between(1, 30); left > 0; left--) {
      const [id, fields] = entryOf(++this.#lastId)
      this.#expect(['XADD', STREAM, 'MAXLEN', STREAM_LENGTH, id, ...fields], id)
      this.#entries = [...this.#entries, this.#lastId].slice(-STREAM_LENGTH)
    }
    const count = this.#batchSize()
    const delivered = this.#entries.filter((id) => id > this.#deliveredId).slice(0, count)
    const consumer = this.#random.pick(['a', 'b'])
    const read = ['XREADGROUP', 'GROUP', 'g', consumer, 'COUNT', count, 'STREAMS', STREAM, '>']
    this.#expect(read, [[STREAM, delivered.map(entryOf)]])
    this.#deliveredId = delivered.at(-1) as number
    this.#pending.push(...delivered)
    if (!this.#random.chance(0.2)) return
    const acknowledged = this.#pending.splice(0, this.#batchSize())
    this.#expect(['XACK', STREAM, 'g', ...acknowledged], acknowledged.length)
  }
}

function entryOf(id: number): readonly [string, Words] {
  return [`${id}-0`, ['field', `${id}${PADDING}`]]
}
