import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createKvClient, type KvClient } from '../../../../test/support/kv-client.ts'
import { isError, type Reply } from '../reply.ts'
import { hashKey, slotOf } from '../slot.ts'
import { matchesGlob, slotOfPattern } from './glob.ts'

function page(reply: Reply): { readonly cursor: string; readonly keys: readonly string[] } {
  assert(Array.isArray(reply) && reply.length === 2)
  return { cursor: reply[0] as string, keys: reply[1] as readonly string[] }
}

function scanAll(client: KvClient, count: number, between: () => void = () => {}): readonly string[] {
  const found: string[] = []
  let cursor = '0'
  for (let calls = 0; calls < 10_000; calls++) {
    const next = page(client.call('scan', cursor, 'count', String(count)))
    found.push(...next.keys)
    if (next.cursor === '0') return found
    assert(Number(next.cursor) > Number(cursor) && Number(next.cursor) < 2 ** 46)
    cursor = next.cursor
    between()
  }
  throw new Error('the scan does not end')
}

test('a scan returns every surviving key exactly once despite concurrent writes', () => {
  const names = fc.uniqueArray(
    fc.string({ maxLength: 5 }).map((text) => Buffer.from(text).latin1Slice()),
    { maxLength: 60 },
  )
  const property = fc.property(
    names,
    names,
    fc.integer({ min: 1, max: 20 }),
    fc.boolean(),
    (stay, come, count, isCold) => {
      const client = createKvClient({ isCold })
      for (const key of stay) client.call('set', key, 'v')
      const others = come.filter((key) => !stay.includes(key))
      let turn = 0
      const found = scanAll(client, count, () => {
        const other = others[turn++ % Math.max(1, others.length)]
        if (other !== undefined)
          client.call(turn % 3 === 0 ? 'del' : 'set', other, ...(turn % 3 === 0 ? [] : ['v']))
        for (const key of stay) client.call('append', key, 'x')
      })
      assert.equal(new Set(found).size, found.length, 'a key was returned twice')
      assert.deepEqual(found.filter((key) => stay.includes(key)).sort(), [...stay].sort())
      assert(found.every((key) => stay.includes(key) || others.includes(key)))
    },
  )
  fc.assert(property, { seed: 1, numRuns: 100 })
})

test('a cursor is valid on another replica', () => {
  const [one, other] = [createKvClient(), createKvClient()]
  for (const client of [one, other])
    for (let index = 0; index < 100; index++) client.call('set', `k${index}`, 'v')
  const first = page(one.call('scan', '0', 'count', '30'))
  assert.deepEqual(
    other.call('scan', first.cursor, 'count', '30'),
    one.call('scan', first.cursor, 'count', '30'),
  )
})

/** Pairs of keys with the same slot and the same hash. */
const COLLISIONS = ['{t}860596', '{t}1698900', '{t}860597', '{t}1698901', '{t}860594', '{t}1698902']

test('keys with the same hash are returned in the same page', () => {
  const client = createKvClient()
  const keys = COLLISIONS
  for (const [index, key] of keys.entries()) {
    assert.equal(hashKey(key), hashKey(keys[index ^ 1] as string))
    client.call('set', key, 'v')
  }
  for (const count of [1, 2, 3]) {
    let cursor = '0'
    const found: string[] = []
    do {
      const next = page(client.call('scan', cursor, 'count', String(count)))
      assert(next.keys.length % 2 === 0)
      found.push(...next.keys)
      cursor = next.cursor
    } while (cursor !== '0')
    assert.deepEqual(found.sort(), [...keys].sort())
  }
})

test('a bounded scan stops at its end slot and returns the cursor of that slot', () => {
  const client = createKvClient()
  const keys = Array.from({ length: 200 }, (_, index) => `k${index}`)
  for (const key of keys) client.call('set', key, 'v')
  const middle = 8_000
  const below = page(client.call('holdfast.scan', '0', String(middle), 'count', '1000'))
  assert.equal(below.cursor, String(middle * 2 ** 32))
  assert.deepEqual([...below.keys].sort(), keys.filter((key) => slotOf(key) < middle).sort())
  const above = page(client.call('holdfast.scan', below.cursor, '16384', 'count', '1000'))
  assert.equal(above.cursor, '0')
  assert.equal(below.keys.length + above.keys.length, keys.length)
  assert.deepEqual(
    page(client.call('holdfast.scan', above.cursor === '0' ? below.cursor : '', String(middle))).keys,
    [],
  )
  for (const slot of ['0', '16385', 'x', '-1']) assert(isError(client.call('holdfast.scan', '0', slot)))
})

test('keys and large hashes are read in few rounds', () => {
  const client = createKvClient({ isCold: true })
  const keys = Array.from({ length: 3_000 }, (_, index) => [`k${index}`, 'v']).flat()
  client.call('mset', ...keys)
  assert.equal((client.call('keys', '*') as readonly string[]).length, 3_000)
  assert(client.host.rounds <= 2)
  client.call('hset', 'h', ...keys)
  assert.equal((client.call('hkeys', 'h') as readonly string[]).length, 3_000)
  assert(client.host.rounds <= 2)
})

test('every key that a pattern matches is in the slot of that pattern', () => {
  const text = (units: string) => fc.string({ unit: fc.constantFrom(...units.split('')), maxLength: 7 })
  let fixed = 0
  const property = fc.property(text('{{}}ab*?\\[]'), text('{}ab'), (pattern, filler) => {
    const key = pattern.replaceAll(/\\(.)|[*?]/g, (_, escaped) => escaped ?? filler)
    if (slotOfPattern(pattern) === null || !matchesGlob(pattern, key)) return
    fixed++
    assert.equal(slotOf(key), slotOfPattern(pattern))
  })
  fc.assert(property, { seed: 1, numRuns: 5_000 })
  assert(fixed > 500)
  for (const pattern of ['{t}:*', 'app:{t}[ab]', '\\{t\\}?', 't'])
    assert.equal(slotOfPattern(pattern), slotOf('t'))
  for (const pattern of ['*{t}', '?{t}', '{t*}', '{}{t}*', 't*']) assert.equal(slotOfPattern(pattern), null)
})

function tenantKeys(tenant: number, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `{t${tenant}}:${at}`).sort()
}

function createTenants(tenants: number, keysEach: number): KvClient {
  const client = createKvClient({ isCold: true })
  for (let tenant = 0; tenant < tenants; tenant++)
    client.call('mset', ...tenantKeys(tenant, keysEach).flatMap((key) => [key, 'v']))
  return client
}

test('SCAN with a fixed hash tag examines only the keys of that slot', () => {
  for (const tenants of [10, 100]) {
    const client = createTenants(tenants, 20)
    const first = page(client.call('scan', '0', 'match', '{t7}:*', 'count', '15'))
    const second = page(client.call('scan', first.cursor, 'match', '{t7}:*', 'count', '15'))
    assert.equal(second.cursor, '0')
    assert.deepEqual([...first.keys, ...second.keys].sort(), tenantKeys(7, 20))
    const before = client.call('holdfast.scan', '0', '1', 'match', '{t7}:*')
    assert.deepEqual(before, [String(slotOf('t7') * 2 ** 32), []])
  }
})

test('KEYS with a fixed hash tag returns the whole slot, small or large', () => {
  for (const count of [20, 2_100]) {
    const keys = createTenants(2, count).call('keys', '{t1}:*') as string[]
    assert.deepEqual(keys.toSorted(), tenantKeys(1, count))
  }
})

test('a logged SCAN skips other slots only from cluster version 5', () => {
  const client = createTenants(10, 20)
  const scan = ['scan', '0', 'match', '{t7}:*', 'count', '30']
  assert.equal(page(client.log(scan)).cursor, '0')
  client.machineVersion = 4
  assert.equal(page(client.log(scan)).cursor, page(client.log(['scan', '0', 'count', '30'])).cursor)
})
