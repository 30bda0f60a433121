import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkProperties } from './properties.ts'

const check = (key: string, value: string): unknown => checkProperties([{ key, value }])

test('properties that would change what clients see are refused', () => {
  for (const [key, value] of [
    ['cipher.enabled', 'True'],
    ['collection.resource_groups', 'fast'],
    ['database.force.deny.writing', 'true'],
    ['collection.insertRate.max.mb', '5'],
    ['database.diskQuota.mb', '100'],
  ] as const)
    assert.throws(() => check(key, value), { message: new RegExp(`property ${key} is not supported: .`) })
})

test('properties that are no-ops or only tuning hints are accepted', () => {
  for (const [key, value] of [
    ['collection.ttl.seconds', '60'],
    ['database.force.deny.writing', 'False'],
    ['timezone', 'UTC'],
    ['timezone', 'Asia/Tokyo'],
    ['mmap.enabled', 'true'],
    ['query_mode', 'large_topk'],
    ['partitionkey.isolation', 'true'],
    ['database.replica.number', '2'],
  ] as const)
    assert.deepEqual(check(key, value), [{ key, value }])
})
