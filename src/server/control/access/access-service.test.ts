import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryAccess, MemoryAccessStore } from '../../../../sim/access/memory-access.ts'
import { createSimHasher } from '../../../../sim/access/sim-hasher.ts'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createSimLog, type SimLog } from '../../../../sim/world/logger.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { Login, Origin, Principal, Protocol } from '../../../state/auth/access.ts'
import { type AccessEdit, passwordDigest } from '../../../state/auth/edits.ts'
import type { AccessState } from '../../../state/auth/model.ts'
import { type AccessService, type AccessSources, PENDING_CHANGES_MAX } from './access-service.ts'
import { AUDIT_EVENTS_MAX, AUDIT_WINDOW_MS } from './audit-log.ts'
import { PENDING_LOGINS_MAX, PENDING_LOGINS_PER_ADDRESS_MAX } from './authenticator.ts'
import { ADDRESSES_MAX, FAILURE_BURST, FAILURE_INTERVAL_MS, LoginLimiter } from './login-limiter.ts'

const from = (address: string, protocol: Protocol = 'redis'): Origin => ({ protocol, address })
const HERE = from('10.0.0.1')

function withPassword(name: string, password: string): AccessEdit {
  const passwords = [{ kind: 'reset' }, { kind: 'add', sha256: passwordDigest(password) }] as const
  return { kind: 'putUser', name, isEnabled: true, passwords }
}

/** Nodes that share one store. Each learns of the others' changes only when it reads the store. */
class Rig {
  readonly scheduler = createScheduler()
  readonly log: SimLog = createSimLog(this.scheduler)
  readonly store = new MemoryAccessStore()
  readonly access = this.addNode()
  hashes = 0
  mostHashesAtOnce = 0
  hasQuorum = true
  #hashing = 0

  addNode(overrides: Partial<AccessSources> = {}): AccessService {
    const hasher = createSimHasher(createSimRandom(1), async () => {
      this.hashes += 1
      this.mostHashesAtOnce = Math.max(this.mostHashesAtOnce, ++this.#hashing)
      await Promise.resolve()
      this.#hashing -= 1
    })
    return createMemoryAccess({
      clock: createSimClock(this.scheduler),
      logger: this.log.logger('node'),
      hasher,
      password: () => 'node-secret',
      submit: (command) =>
        this.hasQuorum
          ? Promise.resolve(this.store.execute(command))
          : Promise.reject(storageError('noLeader')),
      ...overrides,
    })
  }

  change(edits: readonly AccessEdit[], access = this.access): Promise<AccessState> {
    return access.change({ principal: access.system, origin: HERE, action: 'TEST' }, () => edits)
  }

  async outcome(user: string, password: string, origin = HERE, access = this.access): Promise<string> {
    return outcomeOf(await access.authenticate(user, password, origin))
  }

  async logIn(user: string, password: string): Promise<Principal> {
    const login = await this.access.authenticate(user, password, HERE)
    assert(login.kind === 'accepted')
    return login.principal
  }

  async pass(ms: number): Promise<void> {
    await this.scheduler.run({ untilMs: this.scheduler.nowMs + ms })
  }
}

function outcomeOf(login: Login): string {
  if (login.kind === 'accepted') return login.principal.name
  return login.kind === 'denied' ? 'denied' : login.error.name
}

test('the node password works without a quorum, but a restarted node needs one to accept stored users', async () => {
  const rig = new Rig()
  const state = await rig.change([withPassword('ann', 'pw')])
  rig.hasQuorum = false
  const restarted = rig.addNode()
  restarted.learn(state)
  const outcome = (user: string, password: string, origin = HERE): Promise<string> =>
    rig.outcome(user, password, origin, restarted)
  assert.equal(restarted.anonymous, null)
  assert.equal(await outcome('default', 'node-secret'), 'default')
  assert.equal(await outcome('root', 'node-secret'), 'root')
  assert.equal(await outcome('root', 'wrong'), 'denied')
  assert.equal(await outcome('anyone', 'node-secret', from('a', 'http')), 'root')
  assert.equal(await outcome('ann', 'pw'), 'usersUnavailable')
  rig.hasQuorum = true
  assert.equal(await outcome('ann', 'pw'), 'ann')
  assert.equal(await outcome('ann', 'node-secret'), 'denied')
})

test('a node without a password ignores Milvus credentials until the first user exists, and audits nothing', async () => {
  const rig = new Rig()
  const open = rig.addNode({ password: () => '' })
  assert.equal(open.anonymous?.permissions.isAdmin, true)
  assert.equal(await rig.outcome('anyone', 'x', from('a', 'milvus'), open), 'root')
  assert.equal(await rig.outcome('anyone', 'x', HERE, open), 'denied')
  assert.deepEqual(rig.log.lines, [])
  await rig.change([withPassword('ann', 'pw')], open)
  assert.equal(await rig.outcome('anyone', 'x', from('a', 'milvus'), open), 'denied')
  const restarted = rig.addNode({ password: () => '' })
  assert.equal(await rig.outcome('ann', 'pw', from('a', 'milvus'), restarted), 'ann')
})

test('a wrong password, an unknown user and a disabled user each cost one hash, and repeats cost none', async () => {
  const rig = new Rig()
  await rig.change([
    withPassword('ann', 'pw'),
    withPassword('off', 'pw'),
    { kind: 'putUser', name: 'off', isEnabled: false },
  ])
  const attempts = [
    ['ann', 'wrong', 'denied'],
    ['nobody', 'pw', 'denied'],
    ['off', 'pw', 'denied'],
    ['ann', 'pw', 'ann'],
  ] as const
  for (const [user, password, expected] of attempts) {
    rig.hashes = 0
    const pool = await Promise.all(Array.from({ length: 50 }, () => rig.outcome(user, password)))
    assert.deepEqual(new Set([...pool, await rig.outcome(user, password)]), new Set([expected]))
    assert.equal(rig.hashes, 1, user)
  }
  assert(!(rig.access.authenticate('ann', 'pw', HERE) instanceof Promise))
})

test('a replaced password stops working at once, and its sessions stay open', async () => {
  const rig = new Rig()
  await rig.change([withPassword('ann', 'old')])
  const session = await rig.logIn('ann', 'old')
  assert.equal(await rig.outcome('ann', 'new'), 'denied')
  await rig.change([withPassword('ann', 'new')], rig.addNode())
  assert.deepEqual([await rig.outcome('ann', 'new'), await rig.outcome('ann', 'old')], ['ann', 'denied'])
  assert.equal(session.status, 'active')
  const remove = { kind: 'remove', sha256: passwordDigest('old') } as const
  await assert.rejects(rig.change([{ kind: 'putUser', name: 'ann', passwords: [remove] }]), {
    kind: 'passwordNotFound',
  })
})

test('sessions track grant changes, are suspended without a lease, and stay revoked if the user is re-enabled', async () => {
  const rig = new Rig()
  const other = rig.addNode()
  await rig.change([withPassword('ann', 'pw')])
  const session = await rig.logIn('ann', 'pw')
  const seen: string[] = []
  rig.access.subscribe(() => seen.push(session.status))
  const grant = { objectType: 'Global', objectName: '*', database: '*', privilege: 'All', grantor: 'root' }
  assert.deepEqual(session.permissions.grants, [])
  await rig.change([{ kind: 'putRole', name: 'public', grants: [grant] }])
  assert.deepEqual(session.permissions.grants, [grant])
  await rig.change([{ kind: 'putUser', name: 'ann', isEnabled: false }], other)
  await rig.change([{ kind: 'putUser', name: 'ann', isEnabled: true }], other)
  rig.hasQuorum = false
  await rig.pass(11_500)
  assert.equal(await rig.outcome('ann', 'pw'), 'usersUnavailable')
  rig.hasQuorum = true
  await rig.pass(1_000)
  assert.deepEqual([...new Set(seen)], ['active', 'suspended', 'revoked'])
  assert.equal((await rig.logIn('ann', 'pw')).status, 'active')
  assert.equal(session.status, 'revoked')
})

test('repeated wrong passwords throttle an address, except for passwords that it has logged in with before', async () => {
  const rig = new Rig()
  await rig.change([withPassword('ann', 'pw'), withPassword('bob', 'pw')])
  await rig.logIn('ann', 'pw')
  assert.equal(await rig.outcome('bob', 'pw', from('elsewhere')), 'bob')
  for (let guess = 0; guess < FAILURE_BURST; guess++)
    assert.equal(await rig.outcome('ann', `${guess}`), 'denied')
  rig.hashes = 0
  assert.equal(await rig.outcome('ann', 'another'), 'tooManyLogins')
  assert.equal(await rig.outcome('bob', 'pw'), 'tooManyLogins')
  assert.equal(await rig.outcome('root', 'node-secret'), 'tooManyLogins')
  assert.equal(await rig.outcome('ann', 'pw'), 'ann')
  assert.equal(await rig.outcome('ann', 'pw', from('third')), 'ann')
  assert.equal(rig.hashes, 0)
  await rig.pass(FAILURE_INTERVAL_MS + 1)
  assert.equal(await rig.outcome('root', 'node-secret'), 'root')
})

test("concurrent wrong node passwords over HTTP all count towards the address's login limit", async () => {
  const rig = new Rig()
  const origin = from('a', 'http')
  await Promise.all(Array.from({ length: 30 }, (_, guess) => rig.outcome('x', `${guess}`, origin)))
  await rig.pass((30 - FAILURE_BURST - 1) * FAILURE_INTERVAL_MS)
  assert.equal(await rig.outcome('x', 'node-secret', origin), 'tooManyLogins')
})

test('in a login flood, one hash runs at a time, the queue is bounded and a user change has priority', async () => {
  const rig = new Rig()
  const flood = Array.from({ length: PENDING_LOGINS_MAX + 20 }, (_, at) =>
    rig.access.authenticate('ann', `${at}`, from(`host ${at}`)),
  )
  assert.equal(flood.filter((login) => login instanceof Promise).length, PENDING_LOGINS_MAX)
  await rig.change([withPassword('bob', 'pw')])
  assert(rig.hashes < PENDING_LOGINS_MAX / 2)
  await Promise.all(flood.map(async (login) => login))
  assert.equal(rig.mostHashesAtOnce, 1)
  rig.hashes = 0
  const oneHost = Array.from({ length: 100 }, (_, at) => rig.access.authenticate('ann', `x${at}`, HERE))
  assert.equal(oneHost.filter((login) => login instanceof Promise).length, PENDING_LOGINS_PER_ADDRESS_MAX)
  await Promise.all(oneHost.map(async (login) => login))
  assert.equal(rig.hashes, FAILURE_BURST)
})

test("when the login limiter's table is full, further addresses share one bucket", () => {
  const limiter = new LoginLimiter(createSimClock(createScheduler()))
  for (let at = 0; at < ADDRESSES_MAX; at++) limiter.recordFailure(`known ${at}`)
  assert(!limiter.isThrottled('new'))
  for (let at = 0; at < FAILURE_BURST; at++) limiter.recordFailure(`overflow ${at}`)
  assert.deepEqual([limiter.isThrottled('new'), limiter.isThrottled('known 7')], [true, false])
})

test("concurrent changes through two nodes all apply, and a demoted administrator's change is rejected", async () => {
  const rig = new Rig()
  const nodes = [rig.access, rig.addNode()]
  const appendRule = (access: AccessService, rule: string, principal = access.system): Promise<AccessState> =>
    access.change({ principal, origin: HERE, action: 'TEST' }, ({ users }) => [
      { kind: 'putUser', name: 'ann', redisRules: [...(users[0]?.redisRules ?? []), rule] },
    ])
  await Promise.all(['1', '2', '3'].flatMap((rule) => nodes.map((access) => appendRule(access, rule))))
  await rig.change([withPassword('boss', 'pw'), { kind: 'putUser', name: 'boss', roles: ['admin'] }])
  const boss = await rig.logIn('boss', 'pw')
  await rig.change([{ kind: 'putUser', name: 'boss', roles: [] }], nodes[1])
  assert(boss.permissions.isAdmin)
  await assert.rejects(appendRule(rig.access, 'late', boss), { name: 'authenticationFailed' })
  assert.deepEqual((await rig.access.read()).users[0]?.redisRules.toSorted(), ['1', '1', '2', '2', '3', '3'])
})

test('a queued change is denied if its author is demoted first', async () => {
  const rig = new Rig()
  await rig.change([withPassword('boss', 'pw'), { kind: 'putUser', name: 'boss', roles: ['admin'] }])
  const principal = await rig.logIn('boss', 'pw')
  const demotion = rig.change([{ kind: 'putUser', name: 'boss', roles: [] }])
  const promotion = rig.access.change({ principal, origin: HERE, action: 'TEST' }, () => [
    { kind: 'putUser', name: 'boss', roles: ['admin'] },
  ])
  await assert.rejects(promotion, { name: 'authenticationFailed' })
  assert.deepEqual(await rig.access.read(), await demotion)
  assert.partialDeepStrictEqual(
    rig.log.lines.map(({ fields }) => fields),
    [{ detail: '+role:admin' }, { detail: '-role:admin' }, { user: 'boss', outcome: 'denied' }],
  )
})

test('a user who fills the queue of changes does not delay their own deletion', async () => {
  const rig = new Rig()
  await rig.change([withPassword('ann', 'pw')])
  const request = { principal: await rig.logIn('ann', 'pw'), origin: HERE, action: 'TEST' }
  const describe = (): Promise<AccessState> =>
    rig.access.change(request, () => [{ kind: 'putUser', name: 'ann', description: 'new' }])
  const flood = Promise.allSettled(Array.from({ length: PENDING_CHANGES_MAX }, describe))
  const excess = assert.rejects(describe(), { name: 'overloaded' })
  assert.deepEqual((await rig.change([{ kind: 'deleteUser', name: 'ann' }])).users, [])
  assert((await flood).filter(({ status }) => status === 'fulfilled').length <= 1)
  await excess
})

test('the audit log has no secrets, counts repeats, and records changes during a flood', async () => {
  const rig = new Rig()
  for (let at = 0; at < AUDIT_EVENTS_MAX + 7; at++)
    await rig.outcome('root', 'guessed-secret', from(`host ${at}`))
  assert.equal(rig.log.lines.length, AUDIT_EVENTS_MAX)
  const state = await rig.change([withPassword('ann', 'ann-secret')])
  for (let count = 0; count < 3; count++) await rig.logIn('ann', 'ann-secret')
  await rig.pass(AUDIT_WINDOW_MS)
  await rig.outcome('misplaced-secret', 'x')
  const login = { category: 'login', user: 'ann', ...HERE, action: 'login', outcome: 'allowed' }
  assert.deepEqual(
    rig.log.lines.slice(AUDIT_EVENTS_MAX).map(({ fields }) => fields),
    [
      {
        ...login,
        category: 'change',
        user: 'root',
        action: 'TEST',
        target: 'putUser ann',
        revision: 1,
        detail: 'on password',
      },
      login,
      { category: 'failedLogin', dropped: 7 },
      { ...login, repeats: 2 },
      { ...login, category: 'failedLogin', user: '(unknown user)', outcome: 'denied' },
    ],
  )
  assert.doesNotMatch(JSON.stringify(rig.log.lines), /secret|[0-9a-f]{32}/)
  assert.doesNotMatch(JSON.stringify(state), new RegExp(`secret|${passwordDigest('ann-secret')}`))
})
