/** Runs a script that uses the real `connect()` client on a simulated cluster, while virtual time passes. */
import type { ConnectOptions, Database } from '../../../src/api/api.ts'
import { sleep } from '../../../src/env/clock.ts'
import { randomHex } from '../../../src/env/random.ts'
import { connectDatabase } from '../../../src/library/remote/connect.ts'
import { startScenario } from '../../cluster/scenario.ts'
import type { SimCluster, SimClusterOptions } from '../../cluster/sim-cluster.ts'
import { openSimSocket } from '../../library/sim-socket.ts'
import { createSimClock } from '../../world/clock.ts'

export type ConnectScenario = {
  readonly cluster: SimCluster
  /** `hosts` is the part of the URL after the scheme. Default: all nodes. */
  readonly connect: (hosts?: string, options?: ConnectOptions) => Promise<Database>
  readonly wait: (delayMs: number) => Promise<void>
  /** Resets the next connection that receives data, instead of delivering it. */
  readonly loseNextReply: () => void
}

const TIMEOUT_MS = 120_000

export async function runConnected(
  options: SimClusterOptions,
  script: (scenario: ConnectScenario) => Promise<void>,
): Promise<void> {
  const { cluster, settle } = await startScenario(options)
  const clock = createSimClock(cluster.scheduler)
  const losses: true[] = []
  const scenario: ConnectScenario = {
    cluster,
    connect: attachApplication(cluster, () => losses.pop() ?? false),
    wait: (delayMs) => sleep(clock, delayMs),
    loseNextReply: () => void losses.push(true),
  }
  await settle('the script ends', script(scenario), TIMEOUT_MS)
}

/** Adds the host `application` to the network, and returns its `connect()`. */
export function attachApplication(
  { scheduler, network, random, nodes }: SimCluster,
  losesData: () => boolean,
): ConnectScenario['connect'] {
  const clock = createSimClock(scheduler)
  const sockets = { clock, network: network.attach('application', clock), losesData }
  const env = { clock, random: () => random.next(), uniqueId: () => randomHex(random, 16) }
  return (hosts = nodes.map(({ host }) => host).join(), options = {}) =>
    connectDatabase(`holdfast://${hosts}`, options, {
      env,
      openSocket: (address) => openSimSocket(sockets, address),
    })
}
