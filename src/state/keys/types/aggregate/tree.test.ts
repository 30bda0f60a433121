/** Compares the tree with a plain array, through the commands that use it, with every record fetched on demand. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../../../sim/world/random.ts'
import { createKvClient, type KvClient } from '../../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../../test/support/kv-invariants.ts'

/** Large enough for trees of three levels with a few thousand elements. */
const PADDING = 'x'.repeat(400)

function collectAndCheck(client: KvClient): void {
  checkKeyRecords(client.host.records())
  while (client.maintain({ kind: 'collectGarbage', limit: 2_000 }) !== 0);
  checkKeyRecords(client.host.records())
}

function dataRecords(client: KvClient): number {
  return client.host.records().filter(({ key }) => !key.startsWith('\0')).length
}

test('a list equals an array under random edits, and leaks no page', () => {
  const random = createSimRandom('list')
  const client = createKvClient({ isCold: true })
  let model: string[] = []
  let next = 0
  const element = (): string => `${next++}${random.pick(['', PADDING, PADDING, PADDING.repeat(12)])}`
  for (let step = 0; step < 300; step++) {
    const batch = Array.from({ length: random.between(1, 100) }, element)
    const at = random.below(model.length + 1)
    const kind = model.length === 0 || at === model.length ? 0 : random.below(8)
    if (kind < 2) assert.equal(client.call('rpush', 'l', ...batch), model.push(...batch))
    else if (kind === 2) assert.equal(client.call('lpush', 'l', ...batch), model.unshift(...batch.reverse()))
    else if (kind === 3) assert.deepEqual(client.call('rpop', 'l', '9'), model.splice(-9).reverse())
    else if (kind === 4) client.call('lset', 'l', String(at), (model[at] = element()))
    else if (kind === 5) assert.equal(client.call('lrem', 'l', '-1', model.splice(at, 1)[0] as string), 1)
    else if (kind === 6) {
      model.splice(at, 0, element())
      client.call('linsert', 'l', 'before', model[at + 1] as string, model[at] as string)
    } else {
      const cut = random.below(30)
      client.call('ltrim', 'l', String(cut), '-3')
      model = model.slice(cut, -2)
    }
    assert.deepEqual(client.call('lrange', 'l', String(at), String(at + 20)), model.slice(at, at + 21))
  }
  assert(model.length > 2_000)
  assert.deepEqual(client.call('lrange', 'l', '0', '-1'), model)
  collectAndCheck(client)
  client.call('ltrim', 'l', '1', '0')
  collectAndCheck(client)
  assert.equal(dataRecords(client), 0)
})

test('a sorted set equals a sorted array while it grows and shrinks', () => {
  const random = createSimRandom('sorted set')
  const client = createKvClient({ isCold: true })
  const scores = new Map<string, number>()
  const sorted = (): string[] =>
    [...scores].sort(([a, x], [b, y]) => x - y || (a < b ? -1 : 1)).map(([member]) => member)
  let mostRecords = 0
  for (let step = 0; step < 60; step++) {
    const members = Array.from({ length: 150 }, () => `${random.below(3_000)}${PADDING.slice(300)}`)
    if (step < 30) {
      for (const member of members) scores.set(member, random.between(-50, 50))
      client.call('zadd', 'z', ...members.flatMap((member) => [String(scores.get(member)), member]))
    } else {
      const removed = sorted().filter(() => random.chance(0.15))
      assert.equal(client.call('zrem', 'z', 'absent', ...removed), removed.length)
      for (const member of removed) scores.delete(member)
    }
    assert(client.host.rounds < 12, `${client.host.rounds} fetches for one command`)
    const model = sorted()
    const rank = random.below(model.length)
    assert.equal(client.call('zrank', 'z', model[rank] as string), rank)
    assert.equal(
      client.call('zcount', 'z', '(0', '10'),
      [...scores.values()].filter((s) => s > 0 && s <= 10).length,
    )
    if (step % 10 !== 9) continue
    assert.deepEqual(client.call('zrange', 'z', '0', '-1'), model)
    collectAndCheck(client)
    mostRecords = Math.max(mostRecords, dataRecords(client))
  }
  assert(mostRecords > 2_000 && dataRecords(client) < 2 * scores.size, 'sparse pages are merged')
})

test('a consumer group keeps its trees consistent, and destroying it frees them', () => {
  const client = createKvClient({ isCold: true })
  const ids = Array.from({ length: 1_500 }, (_, at) => `1-${at + 1}`)
  client.transact(ids.map((id) => ['xadd', 's', id, 'f', 'v']))
  const withoutGroup = dataRecords(client)
  client.call('xgroup|create', 'create', 's', 'g', '0')
  for (let at = 0; at < 150; at++)
    client.call('xreadgroup', 'group', 'g', `c\0${at}`, 'count', '10', 'streams', 's', '>')
  const even = ids.filter((_, at) => at % 2 === 0)
  assert.deepEqual(client.call('xclaim', 's', 'g', 'claimer', '0', ...even, 'justid'), even)
  assert.equal(client.call('xack', 's', 'g', ...ids.slice(100, 1_000)), 900)
  assert(client.host.rounds < 12, `${client.host.rounds} fetches for one command`)
  collectAndCheck(client)
  assert.equal(client.call('xgroup|delconsumer', 'delconsumer', 's', 'g', 'claimer'), 300)
  assert.deepEqual((client.call('xpending', 's', 'g') as string[]).slice(0, 3), [300, '1-2', '1-1500'])
  assert.equal(client.call('xgroup|destroy', 'destroy', 's', 'g'), 1)
  collectAndCheck(client)
  assert.equal(dataRecords(client), withoutGroup)
})
