/**
 * Random calls that are compared with Redis 8: hash field expiry, and the geospatial commands, for which Redis 8 formats
 * numbers as Holdfast does.
 */
import type { SimRandom } from '../../../sim/world/random.ts'
import { call, either, type Make, maybe, mostly, number, options, type Part, times } from './call-grammar.ts'

const hash = mostly(['hash:1', 'hash:2', '{hash:1}3'], ['absent', 'string'])
const field = mostly(number(0, 12), number(0, 600))
const value = mostly(number(0, 99), ['', 'text', 'x'.repeat(100)])
const JUNK = ['x', '', '0', '-1', '1', 'FIELDS', 'NX', 'EX', 'PERSIST', '99999999999999999']

/** `FIELDS count …`, now and then with hundreds of fields or a wrong count. */
function fields(...parts: readonly Part[]): Make {
  return (random) => {
    const count = random.chance(0.04) ? random.between(100, 400) : random.between(1, 4)
    const one = count > 4 ? call(number(0, 600), ...parts) : call(field, ...parts)
    const words = Array.from({ length: count }, () => one(random)).flat()
    return [...call(mostly('FIELDS', JUNK), mostly(String(count), JUNK))(random), ...words]
  }
}

/** Two relative times are far apart, and never equal, so that GT and LT do not depend on the servers' clocks. */
const duration = (unit: string): Make =>
  mostly((random) => `${random.between(1, 900_000)}00${unit}`, ['0', '-1', 'x'])
const moment = (unit: string): Make =>
  mostly((random) => `40000000${random.between(10, 20)}${unit}`, ['0', '1', '9'.repeat(15)])
const [SECONDS, MILLISECONDS, AT, AT_MS] = [duration(''), duration('000'), moment(''), moment('123')]
const timed = either(call('EX', SECONDS), call('PX', MILLISECONDS), call('EXAT', AT), call('PXAT', AT_MS))
const rarely = (part: Part): Make => mostly(call(), part)
const CONDITIONS = ['NX', 'XX', 'gt', 'LT']
const expire = (time: Make): Make =>
  call(hash, time, maybe(CONDITIONS), fields(), rarely([...CONDITIONS, 'x']))

const FIELD_GENERATORS: Readonly<Record<string, Make>> = {
  hexpire: expire(SECONDS),
  hpexpire: expire(MILLISECONDS),
  hexpireat: expire(AT),
  hpexpireat: expire(AT_MS),
  ...Object.fromEntries(
    ['httl', 'hpttl', 'hexpiretime', 'hpexpiretime', 'hpersist', 'hgetdel'].map((name) => [
      name,
      call(hash, fields()),
    ]),
  ),
  hgetex: call(hash, maybe(either(timed, call('PERSIST'))), fields(), rarely(either(timed, call(JUNK)))),
  hsetex: call(
    hash,
    rarely(['FNX', 'FXX']),
    maybe(mostly(timed, 'KEEPTTL')),
    fields(value),
    rarely(['FNX', 'FXX', 'KEEPTTL']),
  ),
}

/** Older commands, on the same hashes. */
const HASH_GENERATORS: Readonly<Record<string, Make>> = {
  hset: call(hash, mostly(times(3, field, value), times(500, number(0, 600), value))),
  hsetnx: call(hash, field, value),
  hincrby: call(hash, field, '3'),
  hincrbyfloat: call(hash, field, '0.5'),
  hdel: call(hash, mostly(times(3, field), times(900, number(0, 600)))),
  hmget: call(hash, times(5, field)),
  hlen: call(hash),
  hgetall: call(hash),
  exists: call(hash),
  copy: call(['hash:1', 'hash:2'], '{hash:1}3', rarely('REPLACE')),
  renamenx: call('{hash:1}3', ['hash:1', 'hash:2']),
  del: call(mostly('absent', ['hash:1', 'hash:2'])),
}

const place = mostly(['geo:1', 'geo:2'], ['absent', 'string'])
const member = call((random) => `m${random.below(300)}`)
const decimal = (random: SimRandom, reach: number): number => (random.next() * 2 - 1) * reach
/** A city, both sides of the antimeridian, the far north, or anywhere. */
const position = mostly(
  (random) => {
    const near = (longitude: number, latitude: number, reach: number): string[] =>
      [longitude + decimal(random, reach), latitude + decimal(random, reach)].map(String)
    return random.pick([
      near(13.4, 52.5, 0.05),
      near(179, -20, 0.9),
      near(-179, -20, 0.9),
      near(40, 75, 3),
      near(0, 0, 80),
    ])
  },
  either(call('181', '0'), call('0', '-86'), call('x', '1'), call('1', 'inf')),
)
const length = mostly(['0', '0.5', '3', '40', '150', '900'], ['-1', 'x'])
const unit = mostly(['m', 'km', 'KM', 'ft', 'mi'], 'yd')
const details = options(call(['WITHDIST', 'WITHCOORD', 'withhash']))
/** Always specifies ASC or DESC, because Redis otherwise leaves the result order undefined. */
const order = call(
  ['ASC', 'DESC'],
  maybe('COUNT', mostly(['1', '3', '50'], ['0', 'x'])),
  rarely(either(call('COUNT', '1000', 'ANY'), call(['x', 'COUNT', 'STOREDIST']))),
)
const from = either(call('FROMMEMBER', member), call('FROMLONLAT', position))
const by = either(call('BYRADIUS', length, unit), call('BYBOX', length, length, unit))
const area = mostly(
  call(from, by),
  either(call(from, from, by), call(by, by), call(from, 'ASC', 'ASC', 'ASC')),
)
const store = maybe(['STORE', 'STOREDIST'], 'stored')

const GEO_GENERATORS: Readonly<Record<string, Make>> = {
  geoadd: call(
    place,
    options(call(['NX', 'XX', 'CH'])),
    mostly(times(3, position, member), call('1', '2', 'm1', '3')),
  ),
  geopos: call(place, maybe(times(3, member))),
  geohash: call(place, maybe(times(3, member))),
  geodist: call(place, member, member, maybe(unit), rarely('x')),
  geosearch: call(place, area, details, order),
  geosearchstore: call('stored', place, area, rarely(details), maybe('STOREDIST'), order),
  georadius: call(place, position, length, unit, details, store, order),
  georadiusbymember: call(place, member, length, unit, details, store, order),
  georadius_ro: call(place, position, length, unit, details, rarely(store), order),
  georadiusbymember_ro: call(place, member, length, unit, details, rarely(store), order),
}

export const NEWER_GENERATORS: Readonly<Record<string, Make>> = {
  ...FIELD_GENERATORS,
  ...HASH_GENERATORS,
  ...GEO_GENERATORS,
}

export const NEWER_SETUP: Make = call('geoadd', ['geo:1', 'geo:2'], position, member)
