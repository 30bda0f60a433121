/**
 * One round: clients use fresh keys while faults are injected and removed. The cluster must recover by itself, every key
 * is read through every node, and the histories must be linearizable.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Verdict } from '../../../sim/checkers/linearizability.ts'
import type { KeyHistory } from '../../../sim/workloads/keys/key-history.ts'
import type { SimRandom } from '../../../sim/world/random.ts'
import type { Fault } from './faults/fault.ts'
import { HistoryClients } from './history-clients.ts'
import type { NemesisWorld } from './nemesis-world.ts'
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
  /** False if a node has exited or the recovery hangs. No further round can run then. */
  readonly hasRecovered: boolean
  readonly verdict: Verdict
  readonly findings: readonly string[]
  readonly histories: readonly KeyHistory[]
}

const BEFORE_MS = 400
const AFTER_MS = 400
const POLL_MS = 20

export type RoundOptions = {
  readonly round: number
  readonly faults: readonly Fault[]
  readonly durationMs: number
  readonly random: SimRandom
  readonly pauses: PauseMeter
  readonly hangTimeoutMs: number
}

export async function runRound(world: NemesisWorld, options: RoundOptions): Promise<RoundResult> {
  const { round, faults, durationMs, random, pauses, hangTimeoutMs } = options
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
  const faultsEndMs = performance.now()
  const failure = await awaitRecovery(world, hangTimeoutMs)
  const healedMs = performance.now() - faultsEndMs
  if (failure !== null) findings.push(`the cluster did not recover: ${failure}\n${world.cluster.logs()}`)
  await sleep(AFTER_MS)
  const pauseMs = pauses.stop()
  await clients.stop()
  for (const node of world.cluster.nodes)
    if (failure === null && !(await clients.readAllKeys(node, hangTimeoutMs)))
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
    hasRecovered: failure === null,
    verdict,
    findings,
    histories,
  }
}

/** Removes the faults, and waits for the cluster. Returns null once it has recovered, and otherwise the reason why it has not. */
async function awaitRecovery(world: NemesisWorld, hangTimeoutMs: number): Promise<string | null> {
  const deadlineMs = performance.now() + hangTimeoutMs
  world.heal()
  await world.untilStarted()
  for (;;) {
    const unsettledReason = await world.cluster.unsettledReason()
    if (unsettledReason === null) return null
    // Nothing restarts a node from here on, so a longer wait cannot help.
    const exited = world.cluster.nodes.find((node) => !node.isRunning)
    if (exited !== undefined) return `${exited.id} has exited`
    if (performance.now() > deadlineMs) return `after ${hangTimeoutMs} ms, ${unsettledReason}`
    await sleep(POLL_MS)
  }
}
