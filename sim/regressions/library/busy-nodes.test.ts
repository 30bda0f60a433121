/** A burst of long calls keeps healthy nodes busy for many attempt timeouts. The client must repeat few of those calls. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'
import type { Collection } from '../../../src/api/api.ts'
import { DECLINED } from '../../../src/server/views/view-messages.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { runConnected } from './connect-scenario.ts'

const CALLS = 60
const EXECUTIONS_MAX = 1.2 * CALLS
const SLOW = { filter: 'n == 424242' }
/** A view runs this many long reads at a time, and shares its thread between them. */
const RUNNING_MAX = 8

type Burst = {
  readonly call: (rows: Collection) => Promise<unknown>
  /** The CPU time of one execution. */
  readonly costMs: number
  /** The node that executes the first call pauses this long, like a process that waits for a CPU. */
  readonly pauseMs?: number
}

/** Returns how often the nodes began to execute a call. */
async function countExecutions(seed: string, { call, costMs, pauseMs }: Burst): Promise<number> {
  let executions = 0
  const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
  await runConnected({ seed, nodes: 3, node }, async ({ cluster, connect, wait }) => {
    const db = await connect(undefined, { attemptTimeoutMs: 250, deadlineMs: 60_000 })
    await db.tables.create('rows', { schema: { n: 'integer' } })
    const rows = db.tables.get('rows')
    await rows.insert([{ id: 0, n: 0 }])
    await wait(1_000)
    const pause = async ({ clock }: SimNode, forMs: number): Promise<void> => {
      await wait(20)
      clock?.freeze()
      await wait(forMs)
      clock?.thaw()
    }
    for (const one of cluster.nodes) {
      const ask = one.views.ask.bind(one.views)
      const queue: Promise<void>[] = []
      let unfinished = 0
      const execute = async (turn: Promise<void> | undefined): Promise<void> => {
        unfinished += 1
        await turn
        await wait(1)
        await wait(costMs * Math.min(unfinished, RUNNING_MAX))
        unfinished -= 1
      }
      one.views.ask = async (shard, request, since, signal) => {
        // A round of the commit queue executes the calls of several members in turn.
        const members =
          request.kind === 'round' ? request.round.frames.flatMap((one) => one.members) : [request]
        for (const member of members) {
          if (!inspect(member, { depth: null }).includes('424242')) continue
          if (request.isBrief) return DECLINED
          if (executions++ === 0 && pauseMs !== undefined) void pause(one, pauseMs)
          queue.push(execute(queue.at(-RUNNING_MAX)))
          await queue.at(-1)
        }
        return ask(shard, request, since, signal)
      }
    }
    await Promise.all(Array.from({ length: CALLS }, () => call(rows)))
  })
  return executions
}

const BURSTS: Readonly<Record<string, Burst>> = {
  'long scans': { call: (rows) => rows.count(SLOW), costMs: 300 },
  'long deletes': { call: (rows) => rows.deleteMany(SLOW), costMs: 300 },
  'deletes whose node pauses for a moment': {
    call: (rows) => rows.deleteMany(SLOW),
    costMs: 300,
    pauseMs: 350,
  },
}

for (const [title, burst] of Object.entries(BURSTS))
  test(`a burst of calls runs about once: ${title}`, async (t) => {
    const executions = await countExecutions(title, burst)
    t.diagnostic(`${executions} executions`)
    assert(executions >= CALLS && executions <= EXECUTIONS_MAX, `${executions} executions of ${CALLS} calls`)
  })
