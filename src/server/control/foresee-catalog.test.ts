import assert from 'node:assert/strict'
import { test } from 'node:test'
import { EntryKind, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { encodePayload } from '../../replica/entry-payload.ts'
import { emptyApplied } from '../../replica/open-group.ts'
import { createControlMachine } from './control-machine.ts'
import { foreseeCatalog } from './foresee-catalog.ts'

test('entries behind a version that the machine does not know are not read', () => {
  const machine = createControlMachine()
  const foreseeBehind = (machineVersion: number): unknown => {
    const version = encodePayload(machine, { kind: 'version', timeMs: 0, machineVersion })
    const entries = [version, Uint8Array.of(99, 0, 0, 0, 0, 0, 0, 0, 0)].map((payload, at) => ({
      index: makeLogIndex(at + 1),
      term: makeTerm(1),
      kind: EntryKind.command,
      payload,
    }))
    return foreseeCatalog(machine, null, emptyApplied(new Uint8Array(0)), entries)
  }
  assert.throws(() => foreseeBehind(machine.version), /unknown payload kind/)
  assert.equal(foreseeBehind(machine.version + 1), null)
})
