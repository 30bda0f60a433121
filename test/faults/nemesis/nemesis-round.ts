/**
 * One round: clients use fresh keys while faults are injected and removed. The cluster must recover in time, every key
 * is read through every node, and the histories must be linearizable.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Verdict } from '../../../sim/checkers/linearizability.ts'
import type { KeyHistory } from '../../../sim/workloads/keys/key-history.ts'
import type { SimRandom } from '../../../sim/world/random.ts'
import type { Fault } from './faults/fault.ts'
import { HistoryClients } from './history-clients.ts'
import type { NemesisWorld } from './nemesis-world.ts'
import type { NodeProcess } from './node-process.ts'
import type { PauseMeter } from './pause-meter.ts'

export type RoundResult = {
  readonly round: number
  readonly faults: readonly string[]
  readonly whom: string
  readonly calls: number
  readonly unknown: number
  /** The longest time without any acknowledged write, from just before the faults until recovery. */
  readonly pauseMs: number
  /** The time from the end of the faults until every node serves and all agree on the leader. */
  readonly healedMs: number
  readonly verdict: Verdict
  readonly findings: readonly string[]
  readonly histories: readonly KeyHistory[]
}

const BEFORE_MS = 400
const AFTER_MS = 400
/** After this timeout, the test acts as an operator and restarts unhealthy nodes. */
const SELF_HEALING_MS = 15_000
const HEALING_MS_MAX = 30_000
const POLL_MS = 20

export type RoundOptions = {
  readonly round: number
  readonly faults: readonly Fault[]
  readonly durationMs: number
  readonly random: SimRandom
  readonly pauses: PauseMeter
}

export async function runRound(world: NemesisWorld, options: RoundOptions): Promise<RoundResult> {
  const { round, faults, durationMs, random, pauses } = options
  const findings: string[] = []
  const clients = new HistoryClients(round, world.cluster.endpoints, random.fork('clients'), findings)
  const { histories } = clients
  await sleep(BEFORE_MS)
  pauses.start()
  const whom = await Promise.all(
    faults.map(async (fault, at) => {
      // Stagger the faults.
      await sleep((at * random.next() * durationMs) / 2)
      return fault.run(world, random.fork(`${fault.name}-${at}`), durationMs, pauses)
    }),
  )
  const healedMs = await untilRecovered(world, findings)
  await sleep(AFTER_MS)
  const pauseMs = pauses.stop()
  await clients.stop()
  for (const node of world.cluster.nodes)
    if (!(await clients.readAllKeys(node)))
      findings.push(`${node.id} did not respond after the faults were removed`)
  const verdict = clients.checkLinearizability()
  findings.push(...world.findings.splice(0))
  world.trim()
  return {
    round,
    faults: faults.map((fault) => fault.name),
    whom: whom.join(' + '),
    calls: clients.calls,
    unknown: clients.unknown,
    pauseMs,
    healedMs,
    verdict,
    findings,
    histories,
  }
}

/** Waits until the cluster has recovered, and returns the elapsed time. */
async function untilRecovered(world: NemesisWorld, findings: string[]): Promise<number> {
  const startMs = performance.now()
  const elapsedMs = (): number => performance.now() - startMs
  world.heal()
  await world.untilStarted()
  let hasIntervened = false
  for (;;) {
    const unsettledReason = await world.cluster.unsettledReason()
    if (unsettledReason === null) return elapsedMs()
    if (elapsedMs() > HEALING_MS_MAX) {
      findings.push(
        `the cluster did not recover within ${HEALING_MS_MAX} ms: ${unsettledReason}\n${world.cluster.logs()}`,
      )
      return elapsedMs()
    }
    if (elapsedMs() > SELF_HEALING_MS && !hasIntervened) {
      hasIntervened = true
      findings.push(
        `the cluster did not recover automatically within ${SELF_HEALING_MS} ms: ${unsettledReason}`,
      )
      world.heal()
      for (const node of world.cluster.nodes) await restartIfUnhealthy(world, node, findings)
    }
    await sleep(POLL_MS)
  }
}

/** Restarts the node if it is unhealthy or does not answer, as an operator would. */
async function restartIfUnhealthy(world: NemesisWorld, node: NodeProcess, findings: string[]): Promise<void> {
  // `heal` has already restarted it.
  if (!node.isRunning) return
  const status = await world.cluster.status(node)
  if (!node.isRunning || status?.storage.state === 'healthy') return
  findings.push(`restarting ${node.id}: ${status?.storage.reason ?? 'no response'}\n${node.log}`)
  await world.kill(node)
  world.start(node)
  await world.untilStarted()
}
