/** GEOSEARCH, GEOSEARCHSTORE and the GEORADIUS family. */
import type { Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { openKey } from '../aggregate/aggregate-key.ts'
import type { Args } from '../aggregate/define-command.ts'
import { checkElementCount } from '../aggregate/limits.ts'
import { memberPart, scoreBytes, scoreOf } from '../sorted-set/scores.ts'
import { openSortedSet, SortedSet } from '../sorted-set/sorted-set.ts'
import { Area } from './areas.ts'
import { findAll, findAny, findNearest, type Match } from './find-members.ts'
import { positionOfScore } from './geohash.ts'
import { formatDistance, positionReply } from './positions.ts'
import { parseSearch, type Search } from './search-arguments.ts'

export function geosearch(transaction: KvTransaction, args: Args): Reply {
  const source = openSortedSet(transaction, args[args[0] === 'geosearchstore' ? 2 : 1])
  const search = parseSearch(args, source)
  const matches = select(source, search)
  checkElementCount(matches.length)
  const { destination, storesDistance, unit } = search
  if (destination === null) return matchesReply(matches, search)
  const { entry } = source.key
  const target = new SortedSet(
    transaction,
    destination === entry.key ? entry : openKey(transaction, destination),
    'replace',
  )
  const elements = matches.map(({ element, distance }) =>
    storesDistance ? scoreBytes(distance / unit) + memberPart(element) : element,
  )
  target.fill(elements.sort())
  target.save(args[0] === 'geosearchstore' ? 'geosearchstore' : 'georadiusstore')
  return matches.length
}

/** COUNT without ANY implies ASC. Members at equal distances stay in score order. */
function select(set: SortedSet, { center, shape, order, count, flags }: Search): Match[] {
  if (center === null || shape === null) return []
  const area = new Area(center, shape)
  const isAny = flags.has('any')
  let matches: Match[]
  if (count !== null && isAny) matches = findAny(set, area, count)
  else matches = count === null || order === 'desc' ? findAll(set, area) : findNearest(set, area, count)
  if (order === null && (count === null || isAny)) return matches
  const sign = order === 'desc' ? -1 : 1
  matches.sort((one, other) => sign * (one.distance - other.distance))
  return count === null ? matches : matches.slice(0, count)
}

function matchesReply(matches: readonly Match[], { flags, unit }: Search): Reply {
  const member = ({ element }: Match): Reply => memberPart(element)
  const columns = [member]
  if (flags.has('withdist')) columns.push(({ distance }) => formatDistance(distance / unit))
  if (flags.has('withhash')) columns.push(({ element }) => hashReply(scoreOf(element)))
  if (flags.has('withcoord')) columns.push(({ element }) => positionReply(positionOfScore(scoreOf(element))))
  // `map` allocates a row at its exact size. Rows that grow by `push` make far more work for the garbage collector.
  return matches.map(columns.length === 1 ? member : (match) => columns.map((column) => column(match)))
}

/** A position at the edge of the grid has a score above 2^53. */
function hashReply(score: number): Reply {
  return score > Number.MAX_SAFE_INTEGER ? BigInt(score) : Math.trunc(score)
}
