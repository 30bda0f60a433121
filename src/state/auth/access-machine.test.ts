import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MemoryAccessStore } from '../../../sim/access/memory-access.ts'
import type { MachineView } from '../../base/machine.ts'
import { type AccessReply, executeAccessCommand, REQUESTS_KEPT } from './access-machine.ts'
import type { StoredEdit } from './apply-edits.ts'
import { formatCredentials, parseCredentials } from './credentials.ts'
import { ACCESS_LIMITS, type AccessState, INITIAL_ACCESS, type User } from './model.ts'

const CREDENTIALS = { salt: 'ab'.repeat(16), hashes: ['cd'.repeat(32)] }
const GRANT = { objectType: 'Global', objectName: '*', database: '*', privilege: 'All', grantor: 'root' }

function putUser(name: string, fields: Partial<User> = {}): StoredEdit {
  const base = { name, isEnabled: true, isPasswordless: false, credentials: CREDENTIALS }
  return { kind: 'putUser', user: { ...base, redisRules: [], roles: [], ...fields } }
}

function stateOf(store: MemoryAccessStore): AccessState {
  const reply = store.execute({ kind: 'readAccess', known: -1 })
  assert(reply.kind === 'access' && reply.state !== null)
  return reply.state
}

function change(store: MemoryAccessStore, edits: readonly StoredEdit[]): AccessReply {
  const baseRevision = stateOf(store).revision
  return store.execute({ kind: 'changeAccess', baseRevision, request: `r${baseRevision}`, edits })
}

function times<Item>(count: number, make: (name: string) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => make(`n${at}`))
}

test('a resent change is acknowledged without being applied again, and a competing change gets a conflict', () => {
  const store = new MemoryAccessStore()
  const outcomeOf = (request: string): string => {
    const reply = store.execute({ kind: 'changeAccess', baseRevision: 0, request, edits: [putUser('ann')] })
    assert(reply.kind === 'accessChanged')
    return reply.outcome
  }
  assert.equal(outcomeOf('first'), 'applied')
  for (let count = 1; count < REQUESTS_KEPT; count++) change(store, [{ kind: 'deleteUser', name: 'ann' }])
  assert.deepEqual([outcomeOf('first'), outcomeOf('rival')], ['applied', 'conflict'])
  change(store, [])
  assert.deepEqual([outcomeOf('first'), outcomeOf('rival')], ['unknown', 'unknown'])
  assert.deepEqual(stateOf(store), { ...INITIAL_ACCESS, revision: REQUESTS_KEPT + 1 })
})

test('only creating and disabling a user start a new epoch', () => {
  const store = new MemoryAccessStore()
  const steps = [
    [putUser('ann')],
    [putUser('ann', { redisRules: ['~\xff*'] })],
    [putUser('ann', { isEnabled: false })],
    [putUser('ann')],
    [{ kind: 'deleteUser', name: 'ann' } as const, putUser('ann', { redisRules: ['~\xff*'] })],
  ]
  const epochs = steps.map((edits) => {
    change(store, edits)
    return stateOf(store).users[0]?.epoch
  })
  assert.deepEqual(epochs, [1, 1, 3, 3, 5])
  assert.deepEqual(stateOf(store).users[0]?.redisRules, ['~\xff*'])
})

test('deleting a role removes it from its users', () => {
  const store = new MemoryAccessStore()
  change(store, [
    putUser('ann', { roles: ['reader', 'admin'] }),
    { kind: 'putRole', name: 'reader', grants: [] },
  ])
  change(store, [{ kind: 'deleteRole', name: 'reader' }])
  assert.deepEqual(stateOf(store).users[0]?.roles, ['admin'])
})

test('one invalid edit causes the whole change to be rejected', () => {
  const { users, roles, privilegeGroups, nameLength, rulesPerUser, ruleLength, grantsPerRole } = ACCESS_LIMITS
  const cases: readonly (readonly [string, readonly StoredEdit[]])[] = [
    ['builtIn', [putUser('default')]],
    ['builtIn', [{ kind: 'deleteUser', name: 'root' }]],
    ['builtIn', [{ kind: 'deleteRole', name: 'public' }]],
    ['builtIn', [{ kind: 'putRole', name: 'admin', grants: [GRANT] }]],
    ['invalid', [putUser('')]],
    ['invalid', [putUser('two\nlines')]],
    ['invalid', [putUser('ann', { credentials: { salt: 'x', hashes: [] } })]],
    ['roleNotFound', [putUser('ann', { roles: ['missing'] })]],
    ['limitExceeded', [putUser('n'.repeat(nameLength + 1))]],
    ['limitExceeded', times(users, (name) => putUser(name))],
    ['limitExceeded', times(roles - 1, (name) => ({ kind: 'putRole', name, grants: [] }))],
    [
      'limitExceeded',
      times(privilegeGroups + 1, (name) => ({ kind: 'putPrivilegeGroup', name, privileges: [] })),
    ],
    ['limitExceeded', [{ kind: 'putRole', name: 'wide', grants: times(grantsPerRole + 1, () => GRANT) }]],
    ['limitExceeded', [putUser('ann', { redisRules: times(rulesPerUser + 1, String) })]],
    ['limitExceeded', [putUser('ann', { redisRules: times(256, () => 'x'.repeat(ruleLength)) })]],
  ]
  for (const [at, [refusal, edits]] of cases.entries()) {
    const store = new MemoryAccessStore()
    const reply = change(store, [putUser('valid'), ...edits])
    assert.equal(reply.kind === 'accessRefused' && reply.refusal, refusal, `case ${at}`)
    assert.equal(store.records.size, 0)
  }
})

test('credentials round-trip through their text form, and hashes in other formats are rejected', () => {
  assert.deepEqual(parseCredentials(formatCredentials(CREDENTIALS)), CREDENTIALS)
  assert.equal(parseCredentials('$2a$04$abcdefghijklmnopqrstuv'), null)
  assert.equal(parseCredentials(`${formatCredentials(CREDENTIALS)}0`), null)
})

test('a command completes even if only the first key of each fetch request is loaded', () => {
  const store = new MemoryAccessStore()
  change(store, [putUser('ann')])
  const commands = [
    { kind: 'readAccess', known: -1 },
    { kind: 'changeAccess', baseRevision: 1, request: 'second', edits: [putUser('bob')] },
  ] as const
  for (const command of commands) {
    const fetched = new Map()
    const view = { get: (key) => fetched.get(key) } as MachineView
    for (let round = 0; round < 2; round++) {
      const need = executeAccessCommand(view, command)
      assert(need.kind === 'need')
      const key = need.keys[0] ?? assert.fail()
      fetched.set(key, store.records.get(key))
    }
    assert.equal(executeAccessCommand(view, command).kind, 'done')
  }
})
