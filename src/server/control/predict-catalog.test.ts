import assert from 'node:assert/strict'
import { test } from 'node:test'
import { EntryKind, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { emptyApplied } from '../../replica/lifecycle/open-group.ts'
import { encodePayload } from '../../replica/log/entry-payload.ts'
import { createControlMachine } from './control-machine.ts'
import { predictCatalog } from './predict-catalog.ts'

test('entries after an unsupported version entry are not decoded', () => {
  const machine = createControlMachine()
  const predictBehind = (machineVersion: number): unknown => {
    const version = encodePayload(machine, { kind: 'version', timeMs: 0, machineVersion })
    const entries = [version, Uint8Array.of(99, 0, 0, 0, 0, 0, 0, 0, 0)].map((payload, at) => ({
      index: makeLogIndex(at + 1),
      term: makeTerm(1),
      kind: EntryKind.command,
      payload,
    }))
    return predictCatalog(machine, null, emptyApplied(new Uint8Array(0)), entries)
  }
  assert.throws(() => predictBehind(machine.version), /unknown payload kind/)
  assert.equal(predictBehind(machine.version + 1), null)
})

test('a command runs at its minimum version even if the version entry was compacted away', () => {
  const machine = createControlMachine()
  const versions: number[] = []
  const execute: typeof machine.execute = (view, command, context) => {
    versions.push(context.machineVersion)
    return machine.execute(view, command, context)
  }
  const commands = [{ kind: 'changeSnapshots', change: { kind: 'claimExport', snapshot: 2 } }] as const
  const payload = encodePayload(machine, { kind: 'commands', timeMs: 0, seed: 0, commands, marks: [] })
  const entries = [{ index: makeLogIndex(124), term: makeTerm(1), kind: EntryKind.command, payload }]
  predictCatalog(
    { ...machine, execute, minimumVersion: () => 2 },
    null,
    emptyApplied(new Uint8Array(0)),
    entries,
  )
  assert.deepEqual(versions, [2])
})
