import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { EntryKind, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { emptyApplied } from '../../replica/lifecycle/open-group.ts'
import { encodePayload } from '../../replica/log/entry-payload.ts'
import type { NodeFacts } from '../../state/cluster/catalog.ts'
import { createControlMachine } from '../../state/machines/control-machine.ts'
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

test('a join counts even if the version entry that admits it was compacted away', () => {
  const machine = createControlMachine()
  const address = { host: 'host', port: 1 }
  const factsOf = (name: string): NodeFacts => ({
    ...{ nodeId: name as NodeId, joinToken: name, peer: address, redis: address, http: null, processId: 1 },
    versions: { min: 11, max: 12 },
  })
  const commands = [
    { kind: 'bootstrap', clusterId: 'c', node: factsOf('n1'), groups: [] },
    { kind: 'join', node: factsOf('n2'), reachable: [] },
  ] as const
  const payload = encodePayload(machine, { kind: 'commands', timeMs: 0, seed: 0, commands, marks: [] })
  const applied = { ...emptyApplied(new Uint8Array(0)), machineVersion: 10 }
  const membersFrom = (index: number): unknown => {
    const entry = { index: makeLogIndex(index), term: makeTerm(1), kind: EntryKind.command, payload }
    return predictCatalog(machine, null, applied, [entry])?.nodes.length
  }
  assert.deepEqual([membersFrom(1), membersFrom(124)], [1, 2])
})
