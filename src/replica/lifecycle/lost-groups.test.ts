import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { cleanUpEngines } from './lost-groups.ts'

const LOSS = { path: 'log/2', offset: 0, lastSyncedIndex: null, isVoteLost: true, detail: 'missing' }

test('after a WAL loss, an empty engine unknown to the WAL is removed, but fails startup without peers', async () => {
  const engines = createMemoryEngineStore()
  await (await engines.open('group-5')).close()
  await assert.rejects(cleanUpEngines(engines, new Set(), [LOSS], true), /lost all records of group 5/)
  assert.deepEqual(await engines.list(), ['group-5'])
  await cleanUpEngines(engines, new Set(), [LOSS], false)
  assert.deepEqual(await engines.list(), [])
})
