/** The geospatial commands that take member names, and the argument and reply helpers that they share with searches. */
import type { ByteString } from '../../../../base/bytes.ts'
import { NOT_A_FLOAT, SYNTAX_ERROR } from '../../errors.ts'
import { error, NIL_ARRAY, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { doubleReply, parseDouble } from '../aggregate/doubles.ts'
import { addMembers } from '../sorted-set/members.ts'
import { openSortedSet, type SortedSet } from '../sorted-set/sorted-set.ts'
import { distanceBetween } from './areas.ts'
import {
  geohashOf,
  LATITUDE_MAX,
  LONGITUDE_MAX,
  type Position,
  positionOfScore,
  scoreOfPosition,
} from './geohash.ts'

const ADD_OPTIONS: ReadonlySet<string> = new Set(['nx', 'xx', 'ch'])
const METERS: ReadonlyMap<string, number> = new Map([
  ['m', 1],
  ['km', 1000],
  ['ft', 0.3048],
  ['mi', 1609.34],
])
const UNKNOWN_UNIT = error('ERR unsupported unit provided. please use M, KM, FT, MI')

/** The number of arguments of GEOADD before the first longitude. */
export function geoaddHeadLength(args: readonly ByteString[]): number {
  let at = 2
  while (ADD_OPTIONS.has(args[at]?.toLowerCase() ?? '')) at++
  return at
}

export function geoadd(transaction: KvTransaction, args: Args): Reply {
  const first = geoaddHeadLength(args)
  const options = new Set(args.slice(2, first).map((option) => option.toLowerCase()))
  const rest = args.length - first
  if (rest === 0 || rest % 3 !== 0 || (options.has('nx') && options.has('xx'))) fail(SYNTAX_ERROR)
  const members: ByteString[] = []
  const scores: number[] = []
  for (let at = first; at < args.length; at += 3) {
    scores.push(scoreOfPosition(parsePosition(args, at)))
    members.push(args[at + 2] as ByteString)
  }
  return addMembers(openSortedSet(transaction, args[1]), { options, members, scores })
}

export function geopos(transaction: KvTransaction, args: Args): Reply {
  return positionsOf(openSortedSet(transaction, args[1]), args.slice(2)).map((position) =>
    position === null ? NIL_ARRAY : positionReply(position),
  )
}

export function geohash(transaction: KvTransaction, args: Args): Reply {
  return positionsOf(openSortedSet(transaction, args[1]), args.slice(2)).map((position) =>
    position === null ? null : geohashOf(position),
  )
}

export function geodist(transaction: KvTransaction, args: Args): Reply {
  if (args.length > 5) fail(SYNTAX_ERROR)
  const unit = args.length === 5 ? parseUnit(args[4]) : 1
  const [one = null, other = null] = positionsOf(openSortedSet(transaction, args[1]), args.slice(2, 4))
  return one === null || other === null ? null : formatDistance(distanceBetween(one, other) / unit)
}

export function positionsOf(set: SortedSet, members: readonly ByteString[]): (Position | null)[] {
  set.prefetch(members)
  return members.map((member) => {
    const score = set.score(member)
    return score === null ? null : positionOfScore(score)
  })
}

/** The longitude at index `at`, and the latitude after it. */
export function parsePosition(args: readonly ByteString[], at: number): Position {
  const longitude = parseDouble(args[at] as ByteString) ?? fail(NOT_A_FLOAT)
  const latitude = parseDouble(args[at + 1] as ByteString) ?? fail(NOT_A_FLOAT)
  if (Math.abs(longitude) <= LONGITUDE_MAX && Math.abs(latitude) <= LATITUDE_MAX)
    return { longitude, latitude }
  const pair = [longitude, latitude].map((degrees) => degrees.toFixed(6).replace('Infinity', 'inf'))
  return fail(error(`ERR invalid longitude,latitude pair ${pair.join()}`))
}

/** The length of a unit in meters. */
export function parseUnit(text: ByteString): number {
  return METERS.get(text.toLowerCase()) ?? fail(UNKNOWN_UNIT)
}

export function positionReply({ longitude, latitude }: Position): Reply {
  return [doubleReply(longitude), doubleReply(latitude)]
}

const DIGIT_PAIRS = Array.from({ length: 100 }, (_, pair) => String(pair).padStart(2, '0'))

/** Four decimals. Faster than `toFixed`. */
export function formatDistance(distance: number): ByteString {
  const scaled = Math.round(distance * 10_000)
  const whole = Math.floor(scaled / 10_000)
  const decimals = (scaled - whole * 10_000) | 0
  return `${whole}.${DIGIT_PAIRS[Math.floor(decimals / 100)]}${DIGIT_PAIRS[decimals % 100]}`
}
