/**
 * Freezes a leader for a while and checks its replies after it resumes.
 *
 * The node resumes believing that it still leads, with requests queued in its sockets. Its replies to them must reflect
 * every write that was acknowledged before they were sent.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeProcess } from './node-process.ts'
import type { RealCluster } from './real-cluster.ts'
import { connectResp, type ReplyValue, type TestConnection } from './resp-connection.ts'

export type Frozen = {
  /** Resumes the node, and returns one message per stale read. */
  thaw(): Promise<readonly string[]>
}

const PROBE = 'probe'
/**
 * The number of reads queued while the node is frozen. After it resumes, `ROUNDS_AFTER` rounds of one write and one read
 * follow.
 */
const WAITING_READS = 8
const ROUNDS_AFTER = 40
const PAUSE_MS = 5

export async function freeze(cluster: RealCluster, leader: NodeProcess, frozenMs: number): Promise<Frozen> {
  const other =
    cluster.nodes.find((node) => node !== leader) ?? assert.fail('the cluster has no other node to take over')
  const toLeader = await connectResp(leader.redis)
  const toOther = await connectResp(other.redis)
  await toLeader.call('SET', PROBE, '0')
  const startedMs = performance.now()
  leader.signal('SIGSTOP')
  return {
    thaw: async () => {
      try {
        return await probe(leader, toLeader, toOther, startedMs + frozenMs)
      } finally {
        toLeader.close()
        toOther.close()
      }
    },
  }
}

async function probe(
  leader: NodeProcess,
  toLeader: TestConnection,
  toOther: TestConnection,
  untilMs: number,
): Promise<readonly string[]> {
  await toOther.call('SET', PROBE, '1')
  const waiting: Promise<ReplyValue>[] = []
  for (let read = 0; read < WAITING_READS; read++) waiting.push(toLeader.call('GET', PROBE))
  await sleep(Math.max(0, untilMs - performance.now()))
  leader.signal('SIGCONT')
  const stale: string[] = []
  const note = (when: string, value: ReplyValue, written: number): void => {
    if (Number(value) < written)
      stale.push(`stale: ${when}: ${written} was written, but the resumed node returned ${String(value)}`)
  }
  for (let round = 2; round < ROUNDS_AFTER; round++) {
    await toOther.call('SET', PROBE, String(round))
    note('after resuming', await toLeader.call('GET', PROBE), round)
    await sleep(PAUSE_MS)
  }
  for (const value of await Promise.all(waiting)) note('queued during the freeze', value, 1)
  return stale
}
