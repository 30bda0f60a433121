import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { createSimRandom } from '../../../../../sim/world/random.ts'
import { createKvClient } from '../../../../../test/support/kv-client.ts'
import { Area, distanceBetween } from './areas.ts'
import { LATITUDE_MAX, type Position, positionOfScore, scoreOfPosition } from './geohash.ts'
import { arcsine, cosine, sine } from './trigonometry.ts'

test('the deterministic trigonometry matches Math to within two units in the last place', () => {
  const random = createSimRandom(1)
  for (let step = 0; step < 5_000; step++) {
    const x = random.next() * random.pick([1, 1, 1e-3, 1e-9])
    const angle = x * random.pick([Math.PI, -Math.PI])
    const results = [
      [sine(angle), Math.sin(angle)],
      [cosine(angle), Math.cos(angle)],
      [arcsine(x), Math.asin(x)],
    ] as const
    for (const [ours, native] of results)
      assert(Math.abs(ours - native) <= 2 * Number.EPSILON * Math.abs(native), `${x}`)
  }
})

test('the score ranges of an area include every position in it, also across the antimeridian and a pole', () => {
  const random = createSimRandom(2)
  const coordinate = (max: number): number =>
    max * random.pick([1, -1]) * (1 - random.next() ** random.pick([1, 8]))
  const draw = (): Position =>
    positionOfScore(scoreOfPosition({ longitude: coordinate(180), latitude: coordinate(LATITUDE_MAX) }))
  for (let step = 0; step < 5_000; step++) {
    const [center, edge] = [draw(), draw()]
    const radius = distanceBetween(center, edge)
    const width = 2 * distanceBetween(edge, { ...edge, longitude: center.longitude })
    const height = 2 * distanceBetween(edge, { ...edge, latitude: center.latitude })
    const score = scoreOfPosition(edge)
    for (const area of [new Area(center, { radius }), new Area(center, { width, height })]) {
      const isCovered = area.cover().some(({ from, to }) => from <= score && score <= to)
      assert(isCovered && area.distanceOf(edge) === radius, JSON.stringify([area, edge]))
    }
  }
})

function cityClient(): ReturnType<typeof createKvClient> {
  const [client, random] = [createKvClient({ isCold: true }), createSimRandom(3)]
  const points = Array.from({ length: 2_500 }, (_, at) => [
    String(13 + random.next()),
    String(52 + random.next()),
    `m${at}`,
  ])
  assert.equal(client.call('geoadd', 'city', ...points.flat()), points.length)
  return client
}

test('COUNT returns the nearest members of an area with many candidates', () => {
  const client = cityClient()
  for (const shape of [
    ['BYRADIUS', '500', 'km'],
    ['BYRADIUS', 'inf', 'km'],
    ['BYBOX', '900', '8', 'km'],
  ]) {
    for (const longitude of ['13.5', '10']) {
      const search = ['geosearch', 'city', 'FROMLONLAT', longitude, '52.5', ...shape]
      const all = client.call(...search, 'ASC') as string[]
      assert.deepEqual(client.call(...search, 'COUNT', '7'), all.slice(0, 7))
      const some = client.call(...search, 'COUNT', '7', 'ANY') as string[]
      assert(some.length === 7 && some.every((member) => all.includes(member)))
    }
  }
})

test('stored distances never change, because replicas of different releases compare state hashes', () => {
  const client = cityClient()
  const digest = createHash('sha256')
  for (const [longitude, latitude] of [
    ['13.5', '52.5'],
    ['-150', '-40'],
  ] as const) {
    client.call('georadius', 'city', longitude, latitude, '30000', 'km', 'STOREDIST', 'distances')
    digest.update(client.call('dump', 'distances') as string, 'latin1')
  }
  assert.equal(digest.digest('hex').slice(0, 16), '0b7955f2bbe5cd58')
})
