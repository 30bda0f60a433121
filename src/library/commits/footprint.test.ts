import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TableEntry } from '../../redis/command-table.ts'
import { REDIS_COMMANDS } from '../../redis/redis-commands.ts'
import { mayHaveSeveralKeys } from '../../state/keys/command-keys.ts'
import { isAboutAllKeys, isScan } from '../../state/keys/slots/command-slots.ts'
import { footprintOfCall } from './footprint.ts'

test('a footprint covers the keys of every command', () => {
  for (const { info, run } of REDIS_COMMANDS.entries as readonly TableEntry[]) {
    if (run !== null) continue
    const args = Array.from({ length: Math.max(info.arity, 3 - info.arity, 1) - 1 }, (_, at) => `word${at}`)
    const { keys, usesAnyKey } = footprintOfCall(['command', [info.name.toUpperCase(), ...args]])
    if (isAboutAllKeys(info) || isScan(info) || info.docs.group === 'scripting') assert(usesAnyKey, info.name)
    else if (mayHaveSeveralKeys(info) || info.keys?.first !== 1) assert.deepEqual(keys, args, info.name)
    else assert.equal(keys[0], args[0], info.name)
  }
})

test('a value is no key, and a queue command is no call on db.keys', () => {
  const none = { usesAnyKey: false, tables: [], usesOnlyQueues: false }
  assert.deepEqual(footprintOfCall(['command', ['set', 'a', 'b']]), { ...none, keys: ['a'], isKeyCall: true })
  assert.deepEqual(footprintOfCall(['revision', 'a']), { ...none, keys: ['a'], isKeyCall: true })
  assert.deepEqual(footprintOfCall(['command', ['holdfast.qadd', 'a', 'b']]), {
    ...none,
    keys: ['a'],
    isKeyCall: false,
    usesOnlyQueues: true,
  })
})
