/** Liveness checks: each node must serve reads and writes of every key. */

import { RedisClient } from '../cluster/redis-client.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import { REDIS_PORT, type SimNode } from '../cluster/sim-node.ts'
import { KEYS_PER_GROUP, type KeyName } from '../workloads/keys/key-client.ts'
import type { KeyHistory } from '../workloads/keys/key-history.ts'
import { answerOf } from '../workloads/keys/key-model.ts'
import { createSimClock } from '../world/clock.ts'

const RETRY_MS = 50
/** The timeout for connecting to a partitioned host, or for a request that it never answers. */
const TIMEOUT_MS = 2_000
/**
 * The number of syncs that a write may wait for. Entries with scripts are not pipelined, so a write waits for a quorum round of
 * up to three syncs per batch ahead of it (docs/internals/design/scripts.md), and the workloads queue up to about ten batches.
 */
const QUEUED_SYNCS_MAX = 30

export type ServedKeys = {
  readonly histories: readonly KeyHistory[]
  readonly keyName: KeyName
  /** The extra fsync latency of each node. The slowest extends the timeout of a request, but not the caller's deadline. */
  readonly syncLatencyMs: readonly number[]
}

/**
 * Resolves once any of the nodes serves requests. One suffices, because during a partition some members of a majority may be
 * unable to reach a leader.
 */
export async function expectAnyKeyServed(
  cluster: SimCluster,
  nodes: readonly SimNode[],
  keys: ServedKeys,
  occasion: string,
): Promise<void> {
  let isServed = false
  const isEnough = (): boolean => isServed
  await Promise.any(nodes.map((node) => serveBy(cluster, node, keys, occasion, isEnough)))
  isServed = true
}

/**
 * Resolves once each node has accepted a write and served a read of all keys. The reads are added to the
 * histories, and so provide the final check of acknowledged writes.
 */
export async function expectAllKeysServed(
  cluster: SimCluster,
  nodes: readonly SimNode[],
  keys: ServedKeys,
  occasion: string,
): Promise<void> {
  await Promise.all(nodes.map((node) => serveBy(cluster, node, keys, occasion, () => false)))
}

async function serveBy(
  cluster: SimCluster,
  node: SimNode,
  keys: ServedKeys,
  occasion: string,
  isEnough: () => boolean,
): Promise<void> {
  const name = `${occasion}-${node.host}`
  const timeoutMs = TIMEOUT_MS + QUEUED_SYNCS_MAX * Math.max(0, ...keys.syncLatencyMs)
  const clock = createSimClock(cluster.scheduler)
  const network = cluster.network.attach(name, clock)
  const pause = (): Promise<void> => new Promise((resolve) => clock.setTimer(RETRY_MS, resolve))
  const serveGroup = async (history: KeyHistory, group: number): Promise<void> => {
    const client = new RedisClient(network)
    const call: RedisClient['call'] = (...words) => {
      const timer = clock.setTimer(timeoutMs, () => client.close())
      return client.call(...words).finally(() => timer.cancel())
    }
    const numbers = Array.from({ length: KEYS_PER_GROUP }, (_, key) => key)
    const names = numbers.map((key) => keys.keyName(group, key))
    while (!isEnough()) {
      if (!client.isConnected && !(await client.connect(node.host, REDIS_PORT))) {
        await pause()
        continue
      }
      const written = await call('SET', `${occasion}:${node.host}:${group}`, 'x')
      const invocation = history.invoke(`${name}-${group}`, { kind: 'get', keys: numbers })
      const reply = await call('MGET', ...names)
      if (reply.kind === 'array') {
        invocation.answered(answerOf(reply))
        if (written.kind === 'status') break
      } else invocation.refused()
      await pause()
    }
    client.close()
  }
  // The workloads can keep a group with a slow engine and no cache so busy that each request takes over a second. The groups of keys
  // are therefore checked together, so that their latencies do not add up.
  await Promise.all(keys.histories.map(serveGroup))
}
