/** On healthy nodes, a handle with the default settings must repeat few calls, however slow they are. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'
import type { Collection, Database } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { RespConnection } from '../../../src/client/resp-connection.ts'
import { DECLINED } from '../../../src/server/views/view-messages.ts'
import type { LinkConditions } from '../../network/network-link.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'

const WORK_RATIO_MAX = 1.2
const NEVER_REPEATS = { attemptTimeoutMs: 60_000, hedgeAfterMs: Number.POSITIVE_INFINITY }
/** The messages that execute no call of the application. */
const CONTROL = /^(ping|report|probe|hello|cancel|loads|placement)$/
const SLOW = { filter: 'n == 424242' }
const WAN = { minLatencyMs: 10, maxLatencyMs: 50 }

type Rig = ConnectScenario & { readonly db: Database; readonly rows: Collection }

const times = (length: number, call: (at: number) => Promise<unknown>): Promise<unknown> =>
  Promise.all(Array.from({ length }, (_, at) => call(at)))

async function inTurn(count: number, call: () => Promise<unknown>): Promise<void> {
  for (let done = 0; done < count; done++) await call()
}

function mixedCalls({ db, rows }: Rig): Promise<unknown> {
  const calls = [
    () => db.keys.increment('n'),
    () => rows.update([0], { n: increment(1) }),
    () => rows.aggregate(),
  ]
  return Promise.all(calls.map((call) => inTurn(30, call)))
}

function delayLinks({ cluster }: Rig, hosts: readonly string[], conditions: Partial<LinkConditions>): void {
  for (const from of hosts)
    for (const to of hosts) if (from !== to) cluster.network.setLink(from, to, conditions)
}

/** Each node executes the calls with the filter `SLOW` one at a time. */
function slowDown({ cluster, wait }: Rig, costMs: number): void {
  for (const { views } of cluster.nodes) {
    const ask = views.ask.bind(views)
    let queue = Promise.resolve()
    views.ask = async (shard, request, since, signal) => {
      if (inspect(request, { depth: null }).includes('424242')) {
        if (request.isBrief) return DECLINED
        queue = queue.then(() => (signal?.aborted === true ? undefined : wait(costMs)))
        await queue
      }
      return ask(shard, request, since, signal)
    }
  }
}

const CONDITIONS: Readonly<Record<string, (rig: Rig) => Promise<unknown>>> = {
  'round trips of 20 to 100 ms on all links': (rig) => {
    delayLinks(rig, ['application', 'n1', 'n2', 'n3'], WAN)
    return mixedCalls(rig)
  },
  'round trips of 20 to 100 ms to two of the nodes': (rig) => {
    for (const host of ['n1', 'n2']) delayLinks(rig, ['application', host], WAN)
    return mixedCalls(rig)
  },
  'long calls, one at a time': (rig) => {
    slowDown(rig, 1_200)
    return inTurn(30, () => Promise.all([rig.rows.count(SLOW), rig.rows.deleteMany(SLOW)]))
  },
  'a spike of ten times the capacity': (rig) => {
    const { cluster, rows, wait } = rig
    // A node completes 10 of these calls per second, and the leader gets 100.
    slowDown(rig, 100)
    for (const { clock } of cluster.nodes) if (clock !== null) clock.turnMs = 10
    return Promise.all([
      mixedCalls(rig),
      times(150, (at) => wait(10 * at).then(() => (at % 4 === 0 ? rows.count(SLOW) : rows.deleteMany(SLOW)))),
    ])
  },
  "pauses of the client's event loop": async (rig) => {
    const { cluster, clientClock, wait } = rig
    const state = { isDone: false }
    const calls = mixedCalls(rig).finally(() => (state.isDone = true))
    while (!state.isDone) {
      await wait(10 * cluster.random.next())
      clientClock.freeze()
      await wait(1_500 * cluster.random.next() ** 2)
      clientClock.thaw()
    }
    return calls
  },
}

for (const [title, load] of Object.entries(CONDITIONS))
  test(`healthy nodes keep their calls: ${title}`, async (t) => {
    const sends = t.mock.method(RespConnection.prototype, 'send').mock
    const countRequests = async (options: object): Promise<number> => {
      // The manual advises longer Raft timeouts on a slow network.
      const node = title.includes('all links') ? { heartbeatMs: 100, electionTimeoutMs: 500 } : {}
      await runConnected({ seed: title, nodes: 3, node }, async (scenario) => {
        const db = await scenario.connect(undefined, { deadlineMs: 60_000, ...options })
        await db.tables.create('rows', { schema: { n: 'integer' } })
        const rows = db.tables.get('rows')
        await rows.insert([{ id: 0, n: 0 }])
        await scenario.wait(500)
        sends.resetCalls()
        await load({ ...scenario, db, rows })
      })
      return sends.calls.filter(({ arguments: [words] }) => !CONTROL.test(words[3] ?? '')).length
    }
    const [requests, baseline] = [await countRequests({}), await countRequests(NEVER_REPEATS)]
    t.diagnostic(`${requests} requests against ${baseline}`)
    assert(
      baseline >= 60 && requests <= WORK_RATIO_MAX * baseline,
      `${requests} requests against ${baseline}`,
    )
  })
