/**
 * Deploys overlapping instances with `restore-if-empty` under writes and faults, and checks the promises of
 * docs/internals/design/handover.md against what their clients were told.
 */
import assert from 'node:assert/strict'
import { storageError, toStorageError } from '../../src/base/errors/errors.ts'
import { UPLOAD_DELAY_MS_MAX } from '../../src/server/backup/lease/lease-gate.ts'
import type { SimRandom } from '../world/random.ts'
import { ARCHIVE_INTERVAL_MS, type Instance, Instances, type Row, type StoreCall } from './instances.ts'

export const FAULTS = [
  'kill',
  'freeze',
  'jump',
  'error',
  'loseAnswer',
  'delay',
  'outage',
  'uploadsFail',
] as const
export type Fault = (typeof FAULTS)[number]

/** The time that a reply takes from the node to its client, with a margin. */
const REPLY_MS = 20
/** The instances' clocks run up to 2% slow. */
const LOSS_MS_MAX = (ARCHIVE_INTERVAL_MS + UPLOAD_DELAY_MS_MAX) * 1.03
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
  readonly acknowledged: number
  readonly lost: number
  readonly released: number
  readonly expired: number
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

class Run {
  readonly world: Instances
  readonly #plan: HandoverPlan
  readonly #random: SimRandom
  /** The instances that a fault may have kept from storing their last writes. */
  readonly #impaired = new Set<Instance>()
  readonly #failing = new Map<Instance, { readonly untilMs: number; readonly prefix: string }>()
  readonly #delays = new Map<StoreCall, number>()
  readonly #clients: Promise<void>[] = []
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
    await world.until('the faults end', () =>
      world.all.every((one) => this.#isHealthy(one) && !isStarting(one)),
    )
    await this.#freeHosts(1)
    const last = await world.deploy()
    const rows = await world.settle(world.rowsOf(last))
    await world.cluster.run(3_000)
    for (const instance of world.all) world.kill(instance)
    await world.settle(Promise.all(this.#clients))
    return { ...this.#check(rows), steps }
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
      this.#clients.push(world.keepInserting(instance, () => random.between(20, 400)))
      return instance
    })
    await world.until('the instances start', () => !started.some(isStarting))
    await world.cluster.run(isRandom ? random.pick([100, 1_500, 6_000]) : 1_500)
  }

  /** Ends the failed and then the oldest instances. */
  async #freeHosts(count: number): Promise<void> {
    const { world } = this
    for (const failed of world.all.filter(({ startFailure }) => startFailure !== null)) world.kill(failed)
    const live = world.all.filter(({ isDead }) => !isDead)
    const keeps = Math.min(3 - count, this.#plan.directed === undefined ? this.#random.between(0, 2) : 1)
    for (const instance of live.slice(0, Math.max(0, live.length - keeps))) {
      world
        .stop(instance)
        .catch((error: unknown) => assert(this.#impaired.has(instance), toStorageError(error)))
      await world.until(`${instance.name} stops`, () => instance.isDead)
    }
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
    const forMs = this.#plan.directed === undefined ? this.#random.pick([500, 4_000, 9_000, 25_000]) : 25_000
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
    const epochOf = ({ takeover }: Instance): number => takeover?.lease.record.epoch ?? 0
    const writers = all
      .filter(({ servingMs }) => servingMs !== null)
      .sort((left, right) => epochOf(left) - epochOf(right))
    const names = new Map(rows.map(({ id, name }) => [id, name]))
    const stored = new Set(names.values())
    assert.equal(stored.size, rows.length, 'a write was applied twice')
    let lost = 0
    for (const [at, writer] of writers.entries()) {
      const { name, acknowledged } = writer
      const lastMs = acknowledged.at(-1)?.timeMs ?? 0
      for (const later of writers.slice(at + 1))
        assert(
          lastMs <= (later.servingMs as number) + REPLY_MS,
          `${name} acknowledged a write after ${later.name} had begun`,
        )
      for (const row of acknowledged) {
        assert.equal(names.get(row.id) ?? row.name, row.name, `ID ${row.id} names two rows`)
        names.set(row.id, row.name)
        if (stored.has(row.name)) continue
        lost += 1
        assert(this.#impaired.has(writer), `the live instance ${name} lost ${row.name}`)
        assert(
          lastMs - row.timeMs <= LOSS_MS_MAX,
          `${row.name} was lost ${lastMs - row.timeMs} ms before the last write`,
        )
      }
    }
    const states = all.flatMap(({ takeover }) => takeover?.lease.previous?.state ?? [])
    const released = states.filter((state) => state === 'released').length
    const acknowledged = all.reduce((sum, one) => sum + one.acknowledged.length, 0)
    return { acknowledged, lost, released, expired: states.length - released }
  }
}

function isStarting({ isDead, servingMs, startFailure }: Instance): boolean {
  return !isDead && servingMs === null && startFailure === null
}
