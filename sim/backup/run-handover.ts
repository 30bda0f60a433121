/**
 * Deploys overlapping instances with `restore-if-empty` under reads, writes and faults, and checks the promises of
 * docs/internals/design/handover.md: the calls of all clients are linearizable, no acknowledged write is lost, and once the faults have
 * ended, one of the live instances serves and keeps the location.
 */
import assert from 'node:assert/strict'
import { storageError, toStorageError } from '../../src/base/errors/errors.ts'
import { PROBE_MS, TAKEOVER_MS } from '../../src/server/backup/lease/writer-lease.ts'
import { shardOf } from '../../tools/shard-option.ts'
import type { SimRandom } from '../world/random.ts'
import { ClientHistory, COUNTERS } from './client-history.ts'
import { type Instance, Instances, type Row, type StoreCall } from './instances.ts'

const FAULTS = ['kill', 'freeze', 'jump', 'error', 'loseAnswer', 'delay', 'outage', 'uploadsFail'] as const
export type Fault = (typeof FAULTS)[number]

const FAULT_MS_MAX = 25_000
/** The time in which a replaced instance notices that no instance serves, and takes the lease. */
const RETURN_MS = PROBE_MS + TAKEOVER_MS + 5_000
/** The failures of a start that a supervisor's restart overcomes. */
const TRANSIENT = /^(networkTimeout|outcomeUnknown|writesPaused|instanceReplaced|groupUnavailable)$/

export type HandoverPlan = {
  readonly seed: number | string
  readonly deployments: number
  /** The probability of a fault at each request to the store. */
  readonly faultShare: number
  /** Injects one fault, at this request of the last deployment. A `victim` is the instance that starts, or the one that serves. */
  readonly directed?: { readonly fault: Fault; readonly step: number; readonly victim: 'old' | 'new' }
}

export type HandoverReport = {
  readonly calls: number
  readonly acknowledgedRows: number
  /** The leases that were taken after a release, after an expiry, and by an instance that had been replaced. */
  readonly released: number
  readonly expired: number
  readonly returned: number
  /** The requests to the store during the last deployment. */
  readonly steps: number
}

export async function runHandover(plan: HandoverPlan): Promise<HandoverReport> {
  const run = new Run(plan)
  try {
    return await run.run()
  } catch (cause) {
    throw new Error(`${JSON.stringify(plan)}\n${run.world.cluster.log.timeline(60)}`, { cause })
  }
}

/** Runs one `shard`, such as `2/4`, of all pairs of a fault and a request of a handover. Returns a summary. */
export async function sweepHandover(shard: string): Promise<string> {
  const plan = { seed: 'sweep', deployments: 2, faultShare: 0 }
  const { steps } = await runHandover({ ...plan, directed: { fault: 'error', step: -1, victim: 'new' } })
  const cases = FAULTS.flatMap((fault) =>
    (['error', 'loseAnswer', 'delay'].includes(fault)
      ? (['new'] as const)
      : (['old', 'new'] as const)
    ).flatMap((victim) => Array.from({ length: steps }, (_, at) => ({ fault, victim, step: at + 1 }))),
  )
  const chosen = shardOf(cases, shard)
  assert(chosen.length > 0, 'no case is chosen')
  for (const directed of chosen) await runHandover({ ...plan, directed })
  return `${chosen.length} of ${cases.length} cases over ${steps} requests`
}

class Run {
  readonly world: Instances
  readonly #plan: HandoverPlan
  readonly #random: SimRandom
  readonly #history: ClientHistory
  /** The instances that a fault may have kept from taking a backup. */
  readonly #impaired = new Set<Instance>()
  readonly #leases = { released: 0, expired: 0, returned: 0 }
  readonly #epochs = new Set<number>()
  readonly #failing = new Map<Instance, { readonly untilMs: number; readonly prefix: string }>()
  readonly #delays = new Map<StoreCall, number>()
  readonly #clients: Promise<void>[] = []
  #delayedUntilMs = 0
  #faultShare: number
  #step: number | null = null

  constructor(plan: HandoverPlan) {
    const { seed, directed } = plan
    const isVaried = directed === undefined && typeof seed === 'number'
    this.world = new Instances({
      seed,
      dataGroups: isVaried && seed % 3 === 0 ? 2 : 1,
      backup: { intervalMs: 4_000 },
    })
    this.#plan = plan
    this.#history = new ClientHistory(this.world)
    this.#random = this.world.cluster.random.fork('handover')
    this.#faultShare = plan.faultShare
    this.world.onCall = (call) => this.#onCall(call)
    this.world.latencyMs = (call) => {
      const delayMs = this.#delays.get(call) ?? 0
      this.#delays.delete(call)
      return this.#random.between(2, 30) + delayMs
    }
  }

  async run(): Promise<HandoverReport> {
    const { world } = this
    for (let deployment = 1; deployment <= this.#plan.deployments; deployment++) {
      if (deployment === this.#plan.deployments) this.#step = 0
      await this.#deploy()
    }
    const steps = this.#step ?? 0
    this.#faultShare = 0
    this.#step = null
    await world.until(
      'the faults end',
      () =>
        world.nowMs >= this.#delayedUntilMs &&
        world.all.every((one) => this.#isHealthy(one) && !isStarting(one)),
    )
    await this.#checkService()
    await this.#freeHosts(1)
    const last = await world.deploy()
    for (const counter of COUNTERS) assert(await world.settle(this.#history.call(last, counter, 'read')))
    const rows = await world.settle(world.rowsOf(last))
    for (const instance of world.all) world.kill(instance)
    await world.settle(Promise.all(this.#clients))
    return { ...this.#check(rows), steps }
  }

  /** Checks that one of the live instances serves, and that no other takes the location from it. */
  async #checkService(): Promise<void> {
    const { world } = this
    const live = world.all.filter(({ isDead, servingMs }) => !isDead && servingMs !== null)
    if (live.length === 0) return
    const isServing = ({ node }: Instance): boolean =>
      node.running?.health().every(({ name }) => name === null) === true
    const endMs = world.nowMs + 2 * RETURN_MS
    // A holder that has just thawed does not know yet whether it was replaced.
    do await world.cluster.run(1_500)
    while (live.filter(isServing).length !== 1 && world.nowMs < endMs)
    const [holder = assert.fail('no instance serves')] = live.filter(isServing)
    const epoch = holder.takeover?.lease.record.epoch
    if (live.length > 1) await world.cluster.run(RETURN_MS)
    assert.equal(holder.takeover?.lease.record.epoch, epoch, 'the location has moved between live instances')
    if (holder.db === null) await world.settle(world.connect(holder))
    assert(await world.settle(this.#history.call(holder, 'a', 'add')), `${holder.name} takes no write`)
  }

  /** Starts one or two instances, as a platform does, and lets them run. */
  async #deploy(): Promise<void> {
    const { world } = this
    const random = this.#random
    const isRandom = this.#plan.directed === undefined
    const count = isRandom && random.chance(0.25) ? 2 : 1
    await this.#freeHosts(count)
    const started = Array.from({ length: count }, () => {
      const node = random.pick(world.cluster.nodes.filter(({ isUp }) => !isUp))
      const instance = world.start(node, isRandom && random.chance(0.4))
      const call = (): Promise<unknown> =>
        this.#history.call(instance, random.pick(COUNTERS), random.pick(['add', 'read']))
      this.#clients.push(world.keepCalling(instance, () => random.between(10, 300), call))
      return instance
    })
    await world.until('the instances start', () => !started.some(isStarting))
    await world.cluster.run(isRandom ? random.pick([100, 1_500, 6_000]) : 1_500)
    // A deployment fails: the host ends the new instance, and keeps the old one.
    if (!isRandom || !random.chance(0.3)) return
    for (const instance of started)
      if (random.chance(0.5)) world.kill(instance)
      else await this.#stop(instance)
    await world.cluster.run(random.pick([3_000, RETURN_MS]))
  }

  /** Ends the failed and then the oldest instances. */
  async #freeHosts(count: number): Promise<void> {
    const { world } = this
    for (const failed of world.all.filter(({ startFailure }) => startFailure !== null)) world.kill(failed)
    const live = world.all.filter(({ isDead }) => !isDead)
    const keeps = Math.min(3 - count, this.#plan.directed === undefined ? this.#random.between(0, 2) : 1)
    for (const instance of live.slice(0, Math.max(0, live.length - keeps))) await this.#stop(instance)
  }

  async #stop(instance: Instance): Promise<void> {
    const { world } = this
    world
      .stop(instance)
      .catch((error: unknown) => assert(this.#impaired.has(instance), toStorageError(error)))
    await world.until(`${instance.name} stops`, () => instance.isDead)
  }

  #isHealthy(instance: Instance): boolean {
    if (instance.isDead) return true
    return (
      instance.node.clock?.state === 'running' &&
      (this.#failing.get(instance)?.untilMs ?? 0) <= this.world.nowMs
    )
  }

  #onCall(call: StoreCall): void {
    const { world } = this
    const { directed } = this.#plan
    const live = world.all.filter(({ isDead }) => !isDead)
    this.#countLease(call)
    if (this.#step !== null) this.#step += 1
    if (directed?.step === this.#step)
      this.#inject(directed.fault, (directed.victim === 'new' ? live.at(-1) : live[0]) as Instance, call)
    else if (this.#random.chance(this.#faultShare))
      this.#inject(this.#random.pick(FAULTS), this.#random.pick(live), call)
    const failing = this.#failing.get(call.instance)
    const isAffected = failing?.prefix === '' || (call.operation === 'put' && call.name.startsWith('log/'))
    if (failing !== undefined && world.nowMs < failing.untilMs && isAffected)
      throw storageError('networkTimeout')
  }

  /** The faults of a single request affect `call`, whichever instance sends it. */
  #inject(fault: Fault, victim: Instance, call: StoreCall): void {
    const { world } = this
    const forMs =
      this.#plan.directed === undefined ? this.#random.pick([500, 4_000, 9_000, FAULT_MS_MAX]) : FAULT_MS_MAX
    const clock = victim.node.clock
    if (fault === 'error') throw storageError('networkTimeout')
    if (fault === 'jump')
      clock?.jump(this.#random.pick([-1, 1]) * this.#random.pick([3_000, 90_000, 7_200_000]))
    else if (fault === 'loseAnswer')
      world.bucket.setFaults(({ operation, name }) => {
        if (operation !== call.operation || name !== call.name) return null
        world.bucket.setFaults(null)
        return { kind: 'loseAnswer' }
      })
    else if (fault === 'delay') {
      this.#impaired.add(call.instance)
      this.#delays.set(call, forMs)
      this.#delayedUntilMs = Math.max(this.#delayedUntilMs, world.nowMs + forMs)
    } else {
      this.#impaired.add(victim)
      if (fault === 'kill') world.clock.setTimer(0, () => world.kill(victim))
      else if (fault === 'freeze') world.clock.setTimer(0, () => this.#freeze(victim, forMs))
      else
        this.#failing.set(victim, { untilMs: world.nowMs + forMs, prefix: fault === 'outage' ? '' : 'log/' })
    }
  }

  #freeze(victim: Instance, forMs: number): void {
    const { clock } = victim.node
    if (victim.isDead || clock?.state !== 'running') return
    clock.freeze()
    this.world.clock.setTimer(forMs, () => {
      if (!victim.isDead) clock.thaw()
    })
  }

  #check(rows: readonly Row[]): Omit<HandoverReport, 'steps'> {
    const { all } = this.world
    for (const { name, startFailure } of all)
      if (startFailure !== null)
        assert.match(
          toStorageError(startFailure).name,
          TRANSIENT,
          `${name} needs an operator: ${toStorageError(startFailure).message}`,
        )
    this.#history.check()
    const names = new Map(rows.map(({ id, name }) => [id, name]))
    assert.equal(new Set(names.values()).size, rows.length, 'a write was applied twice')
    const acknowledged = all.flatMap((one) => one.acknowledged)
    for (const { id, name } of acknowledged) assert.equal(names.get(id), name, `row ${id} was lost`)
    return { calls: this.#history.length, acknowledgedRows: acknowledged.length, ...this.#leases }
  }

  #countLease({ instance, operation, name }: StoreCall): void {
    const lease = instance.takeover?.lease
    if (operation !== 'put' || !name.startsWith('log/') || lease?.isHeld !== true || lease.previous === null)
      return
    if (this.#epochs.has(lease.record.epoch)) return
    this.#epochs.add(lease.record.epoch)
    this.#leases[lease.previous.state === 'released' ? 'released' : 'expired'] += 1
    if (instance.servingMs !== null) this.#leases.returned += 1
  }
}

function isStarting({ isDead, servingMs, startFailure }: Instance): boolean {
  return !isDead && servingMs === null && startFailure === null
}
