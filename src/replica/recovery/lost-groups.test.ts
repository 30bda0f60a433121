import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../storage/memory-engine.ts'
import { tidyEngines } from './lost-groups.ts'

const LOSS = { path: 'log/2', offset: 0, lastSyncedIndex: null, isVoteLost: true, detail: 'missing' }

test('an interrupted replica creation after a WAL loss stops only a node without peers', async () => {
  const engines = createMemoryEngineStore()
  await (await engines.open('group-5')).close()
  await assert.rejects(tidyEngines(engines, new Set(), [LOSS], true), /lost all records of group 5/)
  assert.deepEqual(await engines.list(), ['group-5'])
  await tidyEngines(engines, new Set(), [LOSS], false)
  assert.deepEqual(await engines.list(), [])
})
