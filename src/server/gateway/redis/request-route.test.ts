import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeGroupId, SLOT_COUNT } from '../../../base/ids.ts'
import type { DataRequest, ParsedCommand } from '../../../redis/data-request.ts'
import { REDIS_COMMANDS } from '../../../redis/redis-commands.ts'
import { type Catalog, shareSlots } from '../../../state/cluster/catalog.ts'
import { error, type Reply } from '../../../state/keys/reply.ts'
import { mergeReplies, type RequestRoute, routeOf } from './request-route.ts'

/** Group 1 has slots up to 5460, group 2 those up to 10922, group 3 the rest. */
const catalog: Catalog = {
  clusterId: 'c',
  replicationFactor: 3,
  nextReplicaId: 2,
  nodes: [],
  groups: shareSlots([1, 2, 3].map(makeGroupId), []),
  configuration: 1,
  moves: [],
  nextMove: 1,
  nextGroup: 4,
  displacedTokens: [],
}

function parsed(...args: readonly string[]): ParsedCommand {
  const entry = REDIS_COMMANDS.resolve(args)
  assert.ok(entry.kind === 'entry')
  return { kind: 'command', info: entry.info, args, mayBeStale: false }
}

function route(request: DataRequest): RequestRoute {
  return routeOf(catalog, request) ?? assert.fail('no group serves the slot')
}

function groupOf(request: DataRequest): number {
  const found = route(request)
  return found.kind === 'group' ? found.group : assert.fail(found.kind)
}

/** `foo` is in slot 12182, `bar` in 5061. */
test('a command is routed to the group of its keys, which must all be in one group', () => {
  assert.equal(groupOf(parsed('get', 'foo')), 3)
  assert.equal(groupOf(parsed('mget', '{bar}1', '{bar}2')), 1)
  const refused = route(parsed('mget', 'foo', 'bar'))
  assert.ok(refused.kind === 'refused')
  assert.match(refused.reply.text, /^CROSSSLOT/)
})

test('a transaction is routed by its keys and its watched keys', () => {
  const transaction = (watched: string, ...keys: readonly string[]): DataRequest => ({
    kind: 'transaction',
    watches: [{ key: watched, revision: 1 }],
    commands: keys.map((key) => parsed('get', key)),
  })
  assert.equal(groupOf(transaction('{foo}', 'foo', '{foo}2')), 3)
  assert.equal(route(transaction('bar', 'foo')).kind, 'refused')
  const aboutAll = route({ kind: 'transaction', watches: [], commands: [parsed('dbsize')] })
  assert.ok(aboutAll.kind === 'refused')
  assert.match(aboutAll.reply.text, /send it outside of MULTI/)
})

test('a keyspace-wide command is routed to every group', () => {
  const merged = (name: string, replies: readonly Reply[], random = 0): Reply => {
    const found = route(parsed(...name.split(' ')))
    assert.ok(found.kind === 'groups')
    assert.deepEqual(
      found.requests.map(({ group, request }) => [group, ...(request as ParsedCommand).args.slice(0, 3)]),
      [
        [1, 'holdfast.of', '0-5460', name.split(' ')[0]],
        [2, 'holdfast.of', '5461-10922', name.split(' ')[0]],
        [3, 'holdfast.of', '10923-16383', name.split(' ')[0]],
      ],
    )
    return mergeReplies(found.merge, replies, random)
  }
  assert.equal(merged('dbsize', [1, 2, 4]), 7)
  assert.deepEqual(merged('keys *', [['a'], [], ['b', 'c']]), ['a', 'b', 'c'])
  assert.equal(merged('randomkey', [null, 'a', 'b'], 0.9), 'b')
  assert.equal(merged('randomkey', [null, null, null], 0.9), null)
  assert.deepEqual(merged('dbsize', [1, error('ERR no'), 4]), error('ERR no'))
})

test('SCAN visits the groups in turn and ends after the last', () => {
  const visited: number[] = []
  let cursor = '0'
  do {
    const found = route(parsed('scan', cursor, 'count', '7'))
    assert.ok(found.kind === 'group' && found.request.kind === 'command')
    const [name, from, end, ...options] = found.request.args as [string, string, string, ...string[]]
    assert.deepEqual([name, from, ...options], ['holdfast.scan', cursor, 'count', '7'])
    visited.push(found.group)
    // The cursor that a group returns at the end of its slots.
    cursor = end === String(SLOT_COUNT) ? '0' : String(Number(end) * 2 ** 32)
  } while (cursor !== '0')
  assert.deepEqual(visited, [1, 2, 3])
  assert.equal(groupOf(parsed('scan', String(2 ** 60))), 3, 'a cursor beyond the end is unchanged')
  assert.equal(groupOf(parsed('scan', 'x')), 1)
})

test('SCAN and KEYS with a fixed hash tag go only to the group of that tag', () => {
  assert.equal(groupOf(parsed('scan', '0', 'match', '{foo}:*')), 3)
  assert.equal(groupOf(parsed('scan', '0', 'match', '*{foo}')), 1)
  const found = route(parsed('keys', '{foo}:*'))
  assert.ok(found.kind === 'groups')
  assert.deepEqual(
    found.requests.map(({ group }) => group),
    [3],
  )
})

test('a command about a slot is routed to the group of that slot', () => {
  assert.equal(groupOf(parsed('cluster', 'countkeysinslot', '6000')), 2)
  assert.equal(groupOf(parsed('cluster', 'getkeysinslot', '16383', '1')), 3)
  assert.equal(groupOf(parsed('cluster', 'countkeysinslot', '99999')), 1)
})

test('an unassigned slot has no route', () => {
  const [first] = catalog.groups
  assert.equal(
    routeOf({ ...catalog, groups: first === undefined ? [] : [first] }, parsed('get', 'foo')),
    null,
  )
})
