/**
 * Parses the arguments of GEOSEARCH, GEOSEARCHSTORE and the GEORADIUS family. Errors are checked in the same order as in
 * Redis.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { error } from '../../reply.ts'
import { integer } from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { parseDouble } from '../aggregate/doubles.ts'
import type { SortedSet } from '../sorted-set/sorted-set.ts'
import type { Shape } from './areas.ts'
import type { Position } from './geohash.ts'
import { parsePosition, parseUnit, positionsOf } from './positions.ts'

const NO_SUCH_MEMBER = error('ERR could not decode requested zset member')
const NEGATIVE_RADIUS = error('ERR radius cannot be negative')
const NEGATIVE_SIDE = error('ERR height or width cannot be negative')
const BAD_COUNT = error('ERR COUNT must be > 0')
const ANY_WITHOUT_COUNT = error('ERR the ANY argument requires COUNT argument')
const DETAILS = ['withdist', 'withhash', 'withcoord'] as const

export type Search = {
  /** Null only if the set is empty. */
  center: Position | null
  shape: Shape | null
  /** The length of the distance unit, in meters. */
  unit: number
  order: 'asc' | 'desc' | null
  count: number | null
  destination: ByteString | null
  storesDistance: boolean
  /** The WITH options, ANY, and the FROM and BY options that were given. */
  readonly flags: Set<string>
}

export function parseSearch(args: Args, set: SortedSet): Search {
  const [name] = args
  const search: Search = {
    center: null,
    shape: null,
    unit: 1,
    order: null,
    count: null,
    destination: name === 'geosearchstore' ? args[1] : null,
    storesDistance: false,
    flags: new Set(),
  }
  if (name.startsWith('georadiusbymember')) {
    search.center = centerAt(set, args[2])
    if (set.count > 0) parseCircle(search, args, 3)
  } else if (name.startsWith('georadius')) {
    search.center = parsePosition(args, 2)
    parseCircle(search, args, 4)
  }
  for (let at = optionsAt(name); at < args.length;)
    at += parseOption(search, args, at) ?? parseAreaOption(search, args, at, set) ?? fail(SYNTAX_ERROR)
  check(search, name)
  return search
}

/** The keys of GEORADIUS and GEORADIUSBYMEMBER. The last STORE or STOREDIST wins. */
export function radiusKeys(args: readonly ByteString[]): readonly ByteString[] {
  const keys = args.slice(1, 2)
  for (let at = optionsAt((args[0] as ByteString).toLowerCase()); at + 1 < args.length; at++)
    if (/^store(dist)?$/i.test(args[at] as ByteString)) keys[1] = args[++at] as ByteString
  return keys
}

function optionsAt(name: string): number {
  if (name.startsWith('geosearch')) return name === 'geosearch' ? 2 : 3
  return name.startsWith('georadiusbymember') ? 5 : 6
}

/** Returns the number of words of the option, or null if it is not one of these. */
function parseOption(search: Search, args: Args, at: number): number | null {
  const [name] = args
  const option = (args[at] as ByteString).toLowerCase()
  const value = args[at + 1]
  if (option === 'asc' || option === 'desc') search.order = option
  else if (option === 'any' || DETAILS.some((detail) => detail === option)) search.flags.add(option)
  else if (option === 'storedist' && name === 'geosearchstore') search.storesDistance = true
  else if (value === undefined) return null
  else if (option === 'count') {
    search.count = integer(value)
    return search.count > 0 ? 2 : fail(BAD_COUNT)
  } else if (option === 'store' || option === 'storedist') {
    if (name !== 'georadius' && name !== 'georadiusbymember') return null
    search.destination = value
    search.storesDistance = option === 'storedist'
    return 2
  } else return null
  return 1
}

/** Each FROM and BY option, with its number of words and the option that it excludes. */
const AREA_OPTIONS: ReadonlyMap<string, readonly [number, string]> = new Map([
  ['frommember', [2, 'fromlonlat']],
  ['fromlonlat', [3, 'frommember']],
  ['byradius', [3, 'bybox']],
  ['bybox', [4, 'byradius']],
])

function parseAreaOption(search: Search, args: Args, at: number, set: SortedSet): number | null {
  const option = (args[at] as ByteString).toLowerCase()
  const [words, excluded] = AREA_OPTIONS.get(option) ?? fail(SYNTAX_ERROR)
  if (!args[0].startsWith('geosearch') || at + words > args.length || search.flags.has(excluded)) return null
  search.flags.add(option)
  if (option === 'frommember') search.center = centerAt(set, args[at + 1] as ByteString)
  else if (option === 'fromlonlat') search.center = parsePosition(args, at + 1)
  else if (option === 'byradius') parseCircle(search, args, at + 1)
  else parseBox(search, args, at + 1)
  return words
}

function centerAt(set: SortedSet, member: ByteString): Position | null {
  return set.count === 0 ? null : (positionsOf(set, [member])[0] ?? fail(NO_SUCH_MEMBER))
}

function parseCircle(search: Search, args: Args, at: number): void {
  const radius = parseLength(args[at] as ByteString, 'radius')
  if (radius < 0) fail(NEGATIVE_RADIUS)
  search.unit = parseUnit(args[at + 1] as ByteString)
  search.shape = { radius: radius * search.unit }
}

function parseBox(search: Search, args: Args, at: number): void {
  const width = parseLength(args[at] as ByteString, 'width')
  const height = parseLength(args[at + 1] as ByteString, 'height')
  if (width < 0 || height < 0) fail(NEGATIVE_SIDE)
  search.unit = parseUnit(args[at + 2] as ByteString)
  search.shape = { width: width * search.unit, height: height * search.unit }
}

function parseLength(text: ByteString, name: string): number {
  return parseDouble(text) ?? fail(error(`ERR need numeric ${name}`))
}

function check({ flags, destination, count }: Search, name: string): void {
  if (destination !== null && DETAILS.some((detail) => flags.has(detail))) {
    const subject = name === 'geosearchstore' ? 'GEOSEARCHSTORE' : 'STORE option in GEORADIUS'
    fail(error(`ERR ${subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`))
  }
  if (name.startsWith('geosearch')) {
    if (!flags.has('frommember') && !flags.has('fromlonlat'))
      fail(error(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${name}`))
    if (!flags.has('byradius') && !flags.has('bybox'))
      fail(error(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${name}`))
  }
  if (flags.has('any') && count === null) fail(ANY_WITHOUT_COUNT)
}
