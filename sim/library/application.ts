/** A simulated application process that runs the real `connect()` client. Its connections are reset at random. */
import type { Database } from '../../src/api/api.ts'
import { HoldfastError } from '../../src/api/holdfast-error.ts'
import type { JobInfo } from '../../src/api/queue-types.ts'
import { isErrorName } from '../../src/base/errors/error-catalogue.ts'
import { sleep } from '../../src/env/clock.ts'
import { randomHex } from '../../src/env/random.ts'
import { connectDatabase } from '../../src/library/remote/connect.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import { createSimClock, type SimClock } from '../world/clock.ts'
import type { SimRandom } from '../world/random.ts'
import { openSimSocket, type SocketWorld } from './sim-socket.ts'

export type LibraryWorld = {
  readonly cluster: SimCluster
  /** Scales the pauses between calls. */
  readonly pace: number
  readonly leaseMs: number
  readonly hasLargeReplies: boolean
  /** Needs cluster version 5. */
  readonly hasLanguages?: boolean
  /** Requires cluster version 5 from the start. */
  readonly changesNames?: true
  /** Requires cluster version 7 from the start. */
  readonly hasShardedTables?: boolean
  /** Set if the cluster may run at the previous release's version. */
  readonly hasOldRelease?: boolean
  /** Aborts when the workloads must start no more calls and inject no more faults. */
  readonly stopping: AbortSignal
  /** Receives the keys whose slots should be moved. */
  readonly onKey: (key: string) => void
}

export interface LibraryWorkload {
  /** Waits for the calls in progress and checks the final state of a healed cluster. Returns the number of results checked. */
  verify(): Promise<number>
}

export type Failure = 'unknown' | 'refused'

const RETRY_MS = 200
const SKEW_MS_MAX = 5_000
/** Replies after a stall of this length are lost more often, because they decide how calls recover from an outage. */
const STALL_MS = 500
const REFUSALS = /^(deadlineExceeded|CLUSTERDOWN|TRYAGAIN|LOADING|MISCONF|SESSIONEXPIRED)$/

/** Classifies a rejected call. Rethrows an error that no fault explains. */
export function failureOf(error: unknown): Failure {
  if (!(error instanceof HoldfastError)) throw error
  const { code } = error
  if (code === 'outcomeUnknown') return 'unknown'
  if (REFUSALS.test(code) || (isErrorName(code) && code !== 'internalError')) return 'refused'
  throw new Error(`a call rejected with ${code}`, { cause: error })
}

export async function waitingJobs<Data = string>(
  { queues }: Database,
  name: string,
): Promise<JobInfo<Data>[]> {
  const jobs: JobInfo<Data>[] = []
  for await (const job of queues.get<Data>(name).scan('waiting')) jobs.push(job as JobInfo<Data>)
  return jobs
}

export class Application {
  readonly name: string
  readonly clock: SimClock
  readonly random: SimRandom
  readonly db: Promise<Database>
  readonly #world: LibraryWorld

  constructor(world: LibraryWorld, name: string) {
    const { cluster, stopping } = world
    const random = cluster.random.fork(name)
    const clock = createSimClock(cluster.scheduler, { skewMs: random.between(-SKEW_MS_MAX, SKEW_MS_MAX) })
    this.name = name
    this.clock = clock
    this.random = random
    this.#world = world
    const [lossShare, stalledLossShare] = [random.pick([0, 0.01, 0.04]), random.pick([0, 0.2, 0.4])]
    const sockets: SocketWorld = {
      clock,
      network: cluster.network.attach(name, clock),
      losesData: (silentMs) =>
        !stopping.aborted && random.chance(silentMs < STALL_MS ? lossShare : stalledLossShare),
    }
    const env = { clock, random: () => random.next(), uniqueId: () => randomHex(random, 16) }
    const url = `holdfast://${cluster.nodes.map(({ host }) => host).join()}`
    const options = random.pick([{}, {}, {}, { deadlineMs: 3_000, attemptTimeoutMs: 400 }])
    this.db = this.retry(() =>
      connectDatabase(
        url,
        { onLog: () => {}, ...options },
        { env, openSocket: (address) => openSimSocket(sockets, address) },
      ),
    )
  }

  /** Repeats an idempotent call until it succeeds. */
  async retry<Result>(call: () => Promise<Result>): Promise<Result> {
    for (; ; await sleep(this.clock, RETRY_MS)) {
      try {
        return await call()
      } catch (error) {
        failureOf(error)
      }
    }
  }

  /** Runs `step` with random pauses until the workloads stop. */
  async repeat(pauseMsMax: number, step: (db: Database) => Promise<unknown>): Promise<void> {
    const db = await this.db
    while (!this.#world.stopping.aborted) {
      await step(db)
      await sleep(this.clock, this.random.next() * pauseMsMax * this.#world.pace)
    }
  }

  /** Reads a whole list, and retries until it succeeds. */
  async readList(key: string): Promise<string[]> {
    const { keys } = await this.db
    return (await this.retry(() => keys.command('lrange', key, 0, -1))) as string[]
  }

  async close(): Promise<void> {
    await (await this.db).close()
  }

  /** Stalls the whole process, as SIGSTOP does. */
  async pause(forMs: number): Promise<void> {
    if (this.clock.state !== 'running') return
    this.clock.freeze()
    await sleep(createSimClock(this.#world.cluster.scheduler), forMs)
    this.clock.thaw()
  }

  kill(): void {
    this.clock.kill()
    this.#world.cluster.network.kill(this.name, 'reset')
  }
}
