import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createControlMachine } from './control-machine.ts'

const CONTEXT = { timeMs: 0, clockMs: 0, seed: 0, machineVersion: 1, scope: '' }
const EMPTY = { get: () => null, range: () => undefined }
const ON_DISK = { get: () => undefined, range: () => undefined }
const CHANGE = { kind: 'changeCollections', change: { kind: 'allocateRowIds', count: 1 } } as const

test('a read with the current collections version is answered without reading the record', () => {
  const machine = createControlMachine()
  const changed = machine.execute(EMPTY, { ...CHANGE, setsScope: true }, CONTEXT)
  assert(changed.kind === 'done' && changed.scope !== undefined)
  const context = { ...CONTEXT, scope: changed.scope }
  const ask = (known: number) => machine.query(ON_DISK, { kind: 'readCollections', known }, context)
  assert.partialDeepStrictEqual(ask(1), { reply: { kind: 'knownCollections' } })
  assert.equal(ask(0).kind, 'need')
})

test('an entry of an earlier build leaves the scope empty, so reads need the record', () => {
  const machine = createControlMachine()
  assert.partialDeepStrictEqual(machine.execute(EMPTY, CHANGE, CONTEXT), { scope: '' })
  assert.equal(machine.query(ON_DISK, { kind: 'readCollections', known: 0 }, CONTEXT).kind, 'need')
})
