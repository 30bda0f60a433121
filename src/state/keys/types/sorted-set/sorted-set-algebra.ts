/** Intersection, union and difference of sorted sets. A plain set is an input whose scores are all 1. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { recordType, ValueType } from '../../record.ts'
import { error, type Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { openKeys } from '../aggregate/aggregate-key.ts'
import { integer, integerFrom } from '../aggregate/arguments.ts'
import { fail, mapTogether } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { parseDouble } from '../aggregate/doubles.ts'
import { checkElementCount, checkLookupCount } from '../aggregate/limits.ts'
import { NEGATIVE_LIMIT } from '../set/set-algebra.ts'
import { setOf } from '../set/sets.ts'
import { elementsReply, scoreBytes, scoreOf } from './scores.ts'
import { SortedSet } from './sorted-set.ts'

const BAD_WEIGHT = error('ERR weight value is not a float')

type Scores = Map<ByteString, number>
type Aggregate = (total: number, score: number) => number
type Input = {
  readonly count: number
  weight: number
  readonly all: () => Scores
  /** Returns the score of each of `members` that exists in this input. */
  readonly probe: (members: readonly ByteString[]) => Scores
}
type Options = { aggregate: Aggregate; withScores: boolean; limit: number }

const sum: Aggregate = (total, score) => orZero(total + score)
const AGGREGATES: ReadonlyMap<string, Aggregate> = new Map<string, Aggregate>([
  ['sum', sum],
  ['min', (total, score) => (score < total ? score : total)],
  ['max', (total, score) => (score > total ? score : total)],
])

/** ZINTER, ZUNION, ZDIFF, their STORE forms and ZINTERCARD, distinguished by the command name in `args[0]`. */
export function combineSortedSets(transaction: KvTransaction, args: Args): Reply {
  const name = args[0]
  const isStored = name.endsWith('store')
  const keysAt = isStored ? 3 : 2
  const keyCount = integer(args[keysAt - 1] as ByteString)
  if (keyCount < 1) fail(error(`ERR at least 1 input key is needed for '${name}' command`))
  if (keysAt + keyCount > args.length) fail(SYNTAX_ERROR)
  const entries = openKeys(transaction, [
    ...args.slice(keysAt, keysAt + keyCount),
    ...args.slice(1, keysAt - 1),
  ])
  const inputs = entries.slice(0, keyCount).map((entry) => inputOf(transaction, entry))
  const { aggregate, withScores, limit } = parseOptions(args, keysAt + keyCount, inputs)
  const combine = name.startsWith('zinter') ? intersection : name.startsWith('zunion') ? union : difference
  const scores = combine(transaction, inputs, aggregate)
  if (name === 'zintercard') return Math.min(scores.size, limit || scores.size)
  const elements = Array.from(scores, ([member, score]) => scoreBytes(score) + member).sort()
  if (!isStored) return elementsReply(elements, withScores)
  const target = new SortedSet(transaction, entries.at(-1) as KeyEntry, 'replace')
  target.fill(elements)
  target.save(name)
  return elements.length
}

/** Parses the options, and assigns the weights to `inputs`. */
function parseOptions(args: Args, from: number, inputs: readonly Input[]): Options {
  const isCount = args[0] === 'zintercard'
  const isWeighted = !isCount && !args[0].startsWith('zdiff')
  const options = { aggregate: sum, withScores: false, limit: 0 }
  for (let at = from; at < args.length; at++) {
    const option = args[at]?.toLowerCase()
    const following = args.length - at - 1
    if (option === 'weights' && isWeighted && following >= inputs.length) {
      for (const input of inputs) input.weight = parseDouble(args[++at] as ByteString) ?? fail(BAD_WEIGHT)
    } else if (option === 'aggregate' && isWeighted && following > 0)
      options.aggregate = AGGREGATES.get((args[++at] as ByteString).toLowerCase()) ?? fail(SYNTAX_ERROR)
    else if (option === 'withscores' && !isCount && !args[0].endsWith('store')) options.withScores = true
    else if (option === 'limit' && isCount && following > 0)
      options.limit = integerFrom(0, args[++at] as ByteString, NEGATIVE_LIMIT)
    else fail(SYNTAX_ERROR)
  }
  return options
}

function inputOf(transaction: KvTransaction, entry: KeyEntry): Input {
  if (entry.live !== null && recordType(entry.live) === ValueType.set) {
    const set = setOf(transaction, entry)
    return {
      count: set.count,
      weight: 1,
      all: () => new Map(set.entries().map(([member]) => [member, 1])),
      probe: (members) => new Map(set.filter(members).map((member) => [member, 1])),
    }
  }
  const set = new SortedSet(transaction, entry)
  const probe = (members: readonly ByteString[]): Scores => {
    set.prefetch(members)
    const scores: Scores = new Map()
    for (const member of members) {
      const score = set.score(member)
      if (score !== null) scores.set(member, score)
    }
    return scores
  }
  const all = (): Scores => new Map(set.entries().map(([member, score]) => [member, scoreOf(score)]))
  return { count: set.count, weight: 1, all, probe }
}

/** Sorts the inputs by ascending size, as Redis does, because the order affects the rounding of a sum of scores. */
function bySize(inputs: readonly Input[]): readonly [Input, ...Input[]] {
  return inputs.toSorted((a, b) => a.count - b.count) as [Input, ...Input[]]
}

function intersection(transaction: KvTransaction, inputs: readonly Input[], aggregate: Aggregate): Scores {
  const [smallest, ...others] = bySize(inputs)
  const [totals, probed] = probeAll(transaction, smallest, others)
  for (const [member, score] of totals) totals.set(member, orZero(score * smallest.weight))
  for (const [at, { weight }] of others.entries()) {
    for (const [member, total] of totals) {
      const score = probed[at]?.get(member)
      if (score === undefined) totals.delete(member)
      else totals.set(member, aggregate(total, score * weight))
    }
  }
  return totals
}

function union(transaction: KvTransaction, inputs: readonly Input[], aggregate: Aggregate): Scores {
  checkElementCount(inputs.reduce((total, { count }) => total + count, 0))
  const totals: Scores = new Map()
  const loaded = mapTogether(transaction, bySize(inputs), ({ all, weight }) => ({ scores: all(), weight }))
  for (const { scores, weight } of loaded) {
    for (const [member, score] of scores) {
      const [total, weighted] = [totals.get(member), orZero(score * weight)]
      totals.set(member, total === undefined ? weighted : aggregate(total, weighted))
    }
  }
  return totals
}

function difference(transaction: KvTransaction, inputs: readonly Input[]): Scores {
  const [first, ...others] = inputs as readonly [Input, ...Input[]]
  const [scores, probed] = probeAll(transaction, first, others)
  for (const found of probed) for (const member of found.keys()) scores.delete(member)
  return scores
}

/** The scores of `source`, and the scores of its members in each of the others. */
function probeAll(
  transaction: KvTransaction,
  source: Input,
  others: readonly Input[],
): readonly [Scores, readonly Scores[]] {
  checkLookupCount(source.count * others.length)
  const scores = source.all()
  const members = [...scores.keys()]
  return [scores, mapTogether(transaction, others, ({ probe }) => probe(members))]
}

function orZero(score: number): number {
  return Number.isNaN(score) ? 0 : score
}
