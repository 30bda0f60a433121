/** The pool of unauthenticated connections, with stub sockets and a manual clock. */
import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import { test } from 'node:test'
import { ClientLimits, type PortLimiter } from './client-limits.ts'
import { type ConnectionSlot, RequestCharge } from './connection-slot.ts'
import { LIMIT_DEFAULTS, OVERHEAD_BYTES, UNAUTHENTICATED_BYTES_MAX } from './limit-settings.ts'

const MIB = 1024 * 1024
let nextPort = 1

class StubClient extends EventEmitter {
  readonly remotePort: number = nextPort++
  readonly remoteAddress: string
  readonly slot: ConnectionSlot
  bytesRead = 0
  hasLoggedIn = false
  /** The limit that closed the connection. */
  refusal: string | null = null

  constructor(port: PortLimiter, remoteAddress: string = 'a') {
    super()
    this.remoteAddress = remoteAddress
    this.slot = port.admit(this as unknown as Socket)
    this.slot.attach({
      isAuthenticated: () => this.hasLoggedIn,
      close: (message) => (this.refusal = /^limit (\S+) reached: /.exec(message)?.[1] ?? message),
    })
  }

  send(bytes: number): this {
    this.bytesRead += bytes
    this.slot.check()
    return this
  }

  destroy(): void {
    this.emit('close')
  }
}

const connect = (port: PortLimiter, count: number): StubClient[] =>
  Array.from({ length: count }, () => new StubClient(port))
const refusalsOf = (clients: readonly StubClient[]): unknown[] => clients.map(({ refusal }) => refusal)

test('at the connection limit, the port with the most unauthenticated connections loses its oldest one', () => {
  const limits = new ClientLimits({ ...LIMIT_DEFAULTS, unauthenticatedMax: 4 })
  const [quiet, busy] = [limits.port('http'), limits.port('redis')]
  const clients = [...connect(quiet, 1), ...connect(busy, 4), ...connect(quiet, 1)]
  const limit = 'max-unauthenticated-connections'
  assert.deepEqual(refusalsOf(clients), [null, limit, limit, null, null, null])
  assert.deepEqual([[...quiet.refusals], [...busy.refusals]], [[], [[limit, 2]]])
})

test('a connection that has logged in since its last check is not evicted', () => {
  const port = new ClientLimits({ ...LIMIT_DEFAULTS, unauthenticatedMax: 1 }).port('redis')
  const first = new StubClient(port)
  first.hasLoggedIn = true
  assert.deepEqual(refusalsOf([first, new StubClient(port)]), [null, null])
  assert.deepEqual([port.authenticatedCount, port.unauthenticatedCount], [1, 1])
})

test('at the memory limit, the port that uses the most memory loses its oldest connection', () => {
  const limits = new ClientLimits({ ...LIMIT_DEFAULTS, memoryBytesMax: 8 * MIB })
  const [many, heavy] = [connect(limits.port('http'), 3), connect(limits.port('redis'), 2)]
  for (const client of heavy) client.send(MIB)
  assert.deepEqual(refusalsOf([...many, ...heavy]), [null, null, null, 'unauthenticated-memory', null])
  limits.sweep()
  assert.equal(limits.budget.usedBytes, MIB + 4 * OVERHEAD_BYTES.socket)
})

test('connections that use much memory are evicted before an older one that is logging in', () => {
  const port = new ClientLimits({ ...LIMIT_DEFAULTS, memoryBytesMax: 8 * MIB }).port('redis')
  const clients = connect(port, 4)
  for (const heavy of clients.slice(1)) heavy.send(MIB)
  assert.deepEqual(refusalsOf(clients), [null, 'unauthenticated-memory', 'unauthenticated-memory', null])
})

test('renewing a connection resets its count of unauthenticated bytes', () => {
  const client = new StubClient(new ClientLimits().port('http')).send(UNAUTHENTICATED_BYTES_MAX)
  client.slot.renew()
  assert.equal(client.send(UNAUTHENTICATED_BYTES_MAX).refusal, null)
  assert.equal(client.send(1).refusal, 'unauthenticated-bytes')
})

test('the login timeout applies only if a password is set, and not to authenticated or renewed connections', () => {
  let [nowMs, hasPassword] = [0, true]
  const limits = new ClientLimits(LIMIT_DEFAULTS, {
    nowMs: () => nowMs,
    requiresAuthentication: () => hasPassword,
  })
  const port = limits.port('http')
  const [silent, user, probe] = [new StubClient(port), new StubClient(port), new StubClient(port)]
  user.hasLoggedIn = true
  probe.slot.renew()
  const sweep = (atMs: number, withPassword: boolean): unknown[] => {
    nowMs = atMs
    hasPassword = withPassword
    limits.sweep()
    return refusalsOf([silent, user, probe])
  }
  assert.deepEqual(sweep(29_999, true), [null, null, null])
  assert.deepEqual(sweep(30_000, false), [null, null, null])
  assert.deepEqual(sweep(30_000, true), ['authentication-timeout', null, null])
})

test('a full port refuses a login until an authenticated connection closes', () => {
  const port = new ClientLimits().port('peer', 1)
  const logIn = (): StubClient => Object.assign(new StubClient(port), { hasLoggedIn: true }).send(1)
  const [first, second] = [logIn(), logIn()]
  first.destroy()
  assert.deepEqual(refusalsOf([first, second, logIn()]), [null, 'max-connections', null])
})

test('a closed connection releases its slot and its memory budget in every state', () => {
  const limits = new ClientLimits()
  const port = limits.port('milvus')
  const clients = connect(port, 3)
  const charges = clients.map(({ slot }) => new RequestCharge(slot))
  for (const charge of charges) charge.set(MIB, null)
  clients[0]?.slot.authenticate()
  clients[1]?.slot.refuse('handshake-timeout')
  limits.sweep()
  assert.equal(limits.budget.usedBytes, 2 * MIB + OVERHEAD_BYTES.socket)
  for (const client of clients) client.destroy()
  // Requests and logins that continue after their connection has closed must not be counted.
  for (const { slot } of clients) {
    assert.equal(slot.authenticate(), false)
    slot.renew()
    new RequestCharge(slot).set(MIB, null)
  }
  for (const charge of charges) charge.set(2 * MIB, null)
  limits.sweep()
  assert.deepEqual(
    [port.authenticatedCount, port.unauthenticatedCount, port.unauthenticatedBytes, limits.budget.usedBytes],
    [0, 0, 0, 0],
  )
})
