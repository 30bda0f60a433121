/**
 * Administrators change users through random nodes while clients log in and keep their sessions open. Beyond the checks of
 * access-oracle.ts: a node that serves a stored user has every change that was acknowledged more than one lease ago, and
 * every change that was acknowledged before its process started.
 */
import assert from 'node:assert/strict'
import { StorageError, storageError } from '../../src/base/errors/errors.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import { accessLeaseMs } from '../../src/server/node/wiring/wire-access.ts'
import type { Access, Login, Origin, Principal } from '../../src/state/auth/access.ts'
import { AccessOracle, CHANGE_KINDS, editsOf } from '../checkers/access-oracle.ts'
import { isBug } from '../checkers/broken-assertions.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { createSimClock } from '../world/clock.ts'
import type { SimRandom } from '../world/random.ts'

const USERS = ['ann', 'bob', 'eve']
const ADMINISTRATORS = 2
const CHANGE_PAUSE_MS_MAX = 2_000
const LOGIN_PAUSE_MS_MAX = 300
const SESSION_CHECK_MS = 200
/** The share of logins that repeat the credentials of an open session, which the node has cached. */
const REPEAT_SHARE = 0.4
const TIMEOUT_MS = 4_000
/** The factor by which the checks extend the lease, to allow for the drift of a node's clock. */
const LEASE_TOLERANCE = 1.002

/** An open session. `revisions` lists the user revisions at which its login may have happened. */
type Session = {
  readonly node: SimNode
  readonly access: Access
  readonly principal: Principal
  readonly password: string
  readonly revisions: readonly number[]
}

export class AccessClients {
  readonly done: Promise<unknown>
  readonly #cluster: SimCluster
  readonly #clock: Clock
  readonly #oracle = new AccessOracle()
  #sessions: Session[] = []
  #logins = 0
  #isStopping = false

  constructor(cluster: SimCluster) {
    this.#cluster = cluster
    this.#clock = createSimClock(cluster.scheduler)
    const random = cluster.random.fork('access clients')
    const loops = Array.from({ length: ADMINISTRATORS }, (_, at) =>
      this.#repeat(random.fork(`administrator ${at}`), CHANGE_PAUSE_MS_MAX, (own) => this.#change(own)),
    )
    this.done = Promise.all([
      ...loops,
      this.#repeat(random.fork('logins'), LOGIN_PAUSE_MS_MAX, (own) => this.#guess(own)),
      this.#repeat(random.fork('sessions'), SESSION_CHECK_MS, () => this.#checkSessions()),
    ])
  }

  stop(): void {
    this.#isStopping = true
  }

  /** After healing: every node reads all acknowledged changes, and gives a definite answer to a login of each user. */
  async verify(): Promise<void> {
    const checks = this.#cluster.nodes.map(async (node) => {
      while ((await this.#onNode(node, (access) => this.#read(access))) === null) await sleep(this.#clock, 50)
      for (const user of USERS) {
        const password = this.#oracle.passwordAt(this.#oracle.revision, user) ?? 'none'
        const logIn = (access: Access): Promise<Login> => this.#logIn(node, access, user, password)
        while (((await this.#onNode(node, logIn))?.kind ?? 'unavailable') === 'unavailable')
          await sleep(this.#clock, 50)
      }
    })
    await Promise.all(checks)
    this.#checkSessions()
  }

  async #repeat(random: SimRandom, pauseMsMax: number, step: (random: SimRandom) => unknown): Promise<void> {
    while (!this.#isStopping) {
      await step(random)
      await sleep(this.#clock, random.next() * pauseMsMax)
    }
  }

  #change(random: SimRandom): Promise<unknown> {
    const change = this.#oracle.invoke(random.pick(CHANGE_KINDS), random.pick(USERS))
    return this.#onNode(random.pick(this.#cluster.nodes), async (access) => {
      const request = { principal: access.system, origin: this.#newOrigin(), action: change.kind }
      try {
        const state = await access.change(request, (before) => editsOf(before, change))
        this.#oracle.acknowledge(change, state, this.#nowMs)
      } catch (error) {
        if (error instanceof StorageError && error.name !== 'outcomeUnknown') this.#oracle.refuse(change)
        throw error
      }
    })
  }

  /**
   * Logs in with the password of an open session, or with a user's password at the latest revision or at the node's own
   * revision.
   */
  #guess(random: SimRandom): Promise<unknown> {
    if (this.#sessions.length > 0 && random.chance(REPEAT_SHARE)) {
      const { node, principal, password } = random.pick(this.#sessions)
      return this.#onNode(node, (access) => this.#logIn(node, access, principal.name, password))
    }
    const user = random.pick(USERS)
    const node = random.pick(this.#cluster.nodes)
    const usesLatest = random.chance(0.5)
    return this.#onNode(node, (access) => {
      this.#oracle.observe(access.state)
      const revision = usesLatest ? this.#oracle.revision : access.state.revision
      return this.#logIn(node, access, user, this.#oracle.passwordAt(revision, user) ?? 'none')
    })
  }

  async #read(access: Access): Promise<number> {
    const required = this.#oracle.acknowledgedBefore(this.#nowMs)
    const state = await access.read()
    this.#oracle.observe(state)
    // A node that has not learned the cluster version yet returns an empty user list, so treat it as unavailable.
    if (state.revision === 0 && required > 0) throw storageError('usersUnavailable')
    assert(state.revision >= required, `a read of the users missed the acknowledged revision ${required}`)
    return state.revision
  }

  async #logIn(node: SimNode, access: Access, user: string, password: string): Promise<Login> {
    const first = access.state.revision
    const login = await access.authenticate(user, password, this.#newOrigin())
    this.#oracle.observe(access.state)
    const during = Array.from({ length: access.state.revision - first + 1 }, (_, at) => first + at)
    const revisions = during.filter((revision) => this.#oracle.accepts(revision, user, password))
    if (login.kind === 'denied')
      assert(revisions.length < during.length, `${node.host} denied the right password of ${user}`)
    if (login.kind !== 'accepted') return login
    assert(revisions.length > 0, `${node.host} accepted a wrong password or a revoked user: ${user}`)
    const session = { node, access, principal: login.principal, password, revisions }
    if (node.running?.access === access) this.#requireFresh(session)
    if (!this.#sessions.some(({ principal }) => principal === session.principal)) this.#sessions.push(session)
    return login
  }

  #checkSessions(): void {
    this.#sessions = this.#sessions.filter(({ node, access }) => node.running?.access === access)
    for (const session of this.#sessions) {
      const { node, access, principal, revisions } = session
      const { revision } = access.state
      this.#oracle.observe(access.state)
      const verdicts = revisions.map((from) => this.#oracle.isRevoked(principal.name, from, revision))
      const { status } = principal
      assert(
        verdicts.includes(status === 'revoked'),
        `a session of ${principal.name} on ${node.host} is wrongly ${status} at revision ${revision}`,
      )
      if (status !== 'active') continue
      this.#requireFresh(session)
      this.#oracle.checkPermissions(revision, principal.name, principal.permissions)
    }
    this.#sessions = this.#sessions.filter(({ principal }) => principal.status !== 'revoked')
  }

  #requireFresh({ node, access, principal }: Session): void {
    const leaseMs = accessLeaseMs(node.electionTimeoutMs) * LEASE_TOLERANCE
    const required = this.#oracle.acknowledgedBefore(Math.max(this.#nowMs - leaseMs, node.startedMs))
    assert(
      access.state.revision >= required,
      `${node.host} serves ${principal.name} at revision ${access.state.revision}, long after revision ${required}`,
    )
  }

  /**
   * Runs `call` on the node. Returns null if the node is down, refuses or does not answer. Like a packet, the call is
   * delivered through the node's clock, so a frozen node answers late.
   */
  #onNode<Result>(node: SimNode, call: (access: Access) => Promise<Result>): Promise<Result | null> {
    const { running, clock: process } = node
    if (running === null || process === null) return Promise.resolve(null)
    return new Promise((resolve) => {
      const timeout = this.#clock.setTimer(TIMEOUT_MS, () => resolve(null))
      // Any other rejection stays unhandled and fails the seed, also after the timeout.
      const run = async (): Promise<void> => {
        try {
          resolve(await call(running.access))
        } catch (error) {
          if (!(error instanceof StorageError) || isBug(error)) throw error
          resolve(null)
        }
        timeout.cancel()
      }
      process.setTimer(0, () => void run())
    })
  }

  /** Returns a new client address each time, so that the per-address limit on failed logins does not reject the attempt. */
  #newOrigin(): Origin {
    this.#logins += 1
    return { protocol: 'redis', address: `client-${this.#logins}` }
  }

  get #nowMs(): number {
    return this.#cluster.scheduler.nowMs
  }
}
