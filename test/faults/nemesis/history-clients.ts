/**
 * Runs the simulator's clients against a real cluster. They use fresh keys through all nodes, and their histories must
 * be linearizable.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Verdict } from '../../../sim/checkers/linearizability.ts'
import { RedisClient } from '../../../sim/cluster/redis-client.ts'
import {
  KEYS_PER_GROUP,
  KeyClient,
  type KeyName,
  type KeyWorkload,
  scatteredName,
} from '../../../sim/workloads/keys/key-client.ts'
import { KeyHistory } from '../../../sim/workloads/keys/key-history.ts'
import { answerOf } from '../../../sim/workloads/keys/key-model.ts'
import type { SimRandom } from '../../../sim/world/random.ts'
import { createNodeNetwork } from '../../../src/env-node/network/node-network.ts'
import { createNodeClock } from '../../../src/env-node/node-clock.ts'
import type { Endpoint } from './node-process.ts'

const WORKLOAD: KeyWorkload = {
  clients: 6,
  keyGroups: 4,
  pauseMsMax: 15,
  readShare: 0.4,
  largeValueShare: 0.02,
  largeValueBytes: 100_000,
  expiryShare: 0.2,
  // Tolerate late expiry, because timers fire late on a busy host.
  expiryToleranceMs: 300,
  requestTimeoutMs: 3_000,
}
const POLL_MS = 20

const clock = createNodeClock()
const network = createNodeNetwork()

export class HistoryClients {
  readonly histories: readonly KeyHistory[]
  readonly #nameOf: (at: number, key: number) => string
  readonly #clients: readonly KeyClient[]
  readonly #findings: string[]

  /** Each `round` uses different keys. */
  constructor(
    round: number,
    servers: readonly Endpoint[],
    random: SimRandom,
    findings: string[],
    keyName: KeyName = scatteredName,
  ) {
    this.#findings = findings
    this.histories = Array.from(
      { length: WORKLOAD.keyGroups },
      () => new KeyHistory(KEYS_PER_GROUP, () => performance.now()),
    )
    const firstGroup = round * WORKLOAD.keyGroups
    this.#nameOf = (at, key) => keyName(firstGroup + at, key)
    const world = {
      place: () => ({ clock, network }),
      servers,
      histories: this.histories,
      firstGroup,
      keyName,
    }
    this.#clients = Array.from({ length: WORKLOAD.clients }, (_value, at) => {
      const client = new KeyClient(at + 1, world, WORKLOAD, random.fork(`client-${at + 1}`))
      client.done.catch((error: unknown) => findings.push(`${client.name}: ${String(error)}`))
      return client
    })
  }

  get calls(): number {
    return this.histories.reduce((total, history) => total + history.calls.length, 0)
  }

  /** The number of client calls with an unknown outcome. Expirations are not client calls. */
  get unknown(): number {
    const countUnknown = ({ calls }: KeyHistory): number =>
      calls.filter(({ answer, input }) => answer === null && input.kind !== 'expire').length
    return this.histories.reduce((total, history) => total + countUnknown(history), 0)
  }

  async stop(): Promise<void> {
    for (const client of this.#clients) client.stop()
    await Promise.all(this.#clients.map((client) => client.done.catch(() => undefined)))
  }

  /** Ends every history with a read of all its keys through this node. Returns false if the node does not answer in time. */
  async readAllKeys(
    node: { readonly id: string; readonly redis: Endpoint },
    timeoutMs: number,
  ): Promise<boolean> {
    const client = new RedisClient(network)
    const keys = Array.from({ length: KEYS_PER_GROUP }, (_value, key) => key)
    const untilMs = performance.now() + timeoutMs
    for (const [at, history] of this.histories.entries()) {
      for (;;) {
        if (performance.now() > untilMs) {
          client.close()
          return false
        }
        if (!client.isConnected && !(await client.connect(node.redis.host, node.redis.port))) {
          await sleep(POLL_MS)
          continue
        }
        const invocation = history.invoke(`last-${node.id}`, { kind: 'get', keys })
        const timer = setTimeout(() => client.close(), timeoutMs)
        const reply = await client.call('MGET', ...keys.map((key) => this.#nameOf(at, key)))
        clearTimeout(timer)
        if (reply.kind === 'array') {
          invocation.answered(answerOf(reply))
          break
        }
        invocation.refused()
        await sleep(POLL_MS)
      }
    }
    client.close()
    return true
  }

  checkLinearizability(): Verdict {
    let worst: Verdict = 'linearizable'
    for (const [at, history] of this.histories.entries()) {
      const verdict = history.check()
      if (verdict === 'linearizable') continue
      if (worst !== 'violated') worst = verdict
      this.#findings.push(`keys of group ${at}: no linearization found (${verdict})`)
    }
    return worst
  }
}
