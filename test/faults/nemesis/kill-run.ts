/**
 * Repeatedly kills the leader while clients write, then verifies every acknowledged write. The caller chooses the
 * signal and the number of kills.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Frozen, freeze } from './freeze.ts'
import { type Distribution, distribution, GapMeter } from './gap-meter.ts'
import type { Exit, NodeProcess } from './node-process.ts'
import { checkAll } from './numbered-check.ts'
import { NumberedClient } from './numbered-client.ts'
import { pseudoRandom } from './pseudo-random.ts'
import type { RealCluster } from './real-cluster.ts'
import { type Connect, connectResp } from './resp-connection.ts'

export type KillOptions = {
  readonly kills: number
  /** SIGSTOP freezes the leader for a while and then resumes it. */
  readonly signal: 'SIGKILL' | 'SIGTERM' | 'SIGSTOP'
  readonly clients: number
  readonly seed: number
  readonly connect?: Connect
  /** Runs between the exit and the restart, for example to simulate power loss on the node's disk. */
  readonly afterKill?: (node: NodeProcess) => Promise<void>
  readonly onKill?: (line: string) => void
}

export type KillResult = {
  readonly kills: number
  readonly signal: string
  readonly seed: number
  readonly acknowledged: number
  readonly unknown: number
  readonly keysRead: number
  readonly lost: readonly string[]
  readonly doubled: readonly string[]
  readonly stale: readonly string[]
  readonly errors: Readonly<Record<string, number>>
  /** Errors and unknown outcomes seen by clients that were not connected to the killed node. */
  readonly survivorErrors: number
  /** Milliseconds without an acknowledged write, measured from the last one before the kill. */
  readonly gapMs: {
    /** Across all clients. */
    readonly cluster: Distribution
    /** For each client of a surviving node. */
    readonly survivors: Distribution
    /** For each client of the killed node, which fails over to another. */
    readonly attached: Distribution
    /** For each client, while the killed node rejoins. */
    readonly rejoin: Distribution
  }
  readonly startMs: Distribution
  readonly stopMs: Distribution
  readonly exits: Readonly<Record<string, number>>
}

const PAUSE_MS_MIN = 100
const PAUSE_MS_SPREAD = 300
/** Measuring continues this long after all clients have resumed, to catch a second election. */
const SETTLE_MS = 300
const RECOVERY_MS_MAX = 30_000
const CALL_MS_MAX = 20_000
/** The call timeout in runs that freeze the leader. A client can detect a frozen node only by a timeout. */
const CALL_MS_MAX_FREEZE = 500
const FROZEN_MS = 3_000
const POLL_MS = 2
/** On a slow host, a run continues until it has more than this many acknowledged writes to check. */
const WRITES_MIN = 100

type Gaps = { cluster: number[]; survivors: number[]; attached: number[]; rejoin: number[] }

export async function runKills(cluster: RealCluster, options: KillOptions): Promise<KillResult> {
  const run = new KillRun(cluster, options)
  try {
    await run.all()
  } finally {
    await run.stopClients()
  }
  return run.verify()
}

class KillRun {
  readonly #cluster: RealCluster
  readonly #options: KillOptions
  readonly #connect: Connect
  readonly #random: () => number
  readonly #clients: readonly NumberedClient[]
  readonly #all = new GapMeter()
  readonly #gaps: Gaps = { cluster: [], survivors: [], attached: [], rejoin: [] }
  readonly #starts: number[] = []
  readonly #stops: number[] = []
  readonly #exits: Record<string, number> = {}
  readonly #stale: string[] = []
  #frozen: Frozen | null = null
  #survivorErrors = 0

  constructor(cluster: RealCluster, options: KillOptions) {
    this.#cluster = cluster
    this.#options = options
    this.#connect = options.connect ?? connectResp
    this.#random = pseudoRandom(options.seed)
    const { endpoints } = cluster
    this.#clients = Array.from(
      { length: options.clients },
      (_value, at) =>
        new NumberedClient({
          name: `s${options.seed}c${at}`,
          endpoints,
          home: at % endpoints.length,
          connect: this.#connect,
          callMsMax: options.signal === 'SIGSTOP' ? CALL_MS_MAX_FREEZE : CALL_MS_MAX,
          onAcknowledged: (nowMs) => this.#all.record(nowMs),
        }),
    )
  }

  async all(): Promise<void> {
    for (const client of this.#clients) client.start()
    // A gap is measured from an acknowledged write, so every client needs one first.
    this.#startWatching()
    await this.#untilAllWrite()
    for (let kill = 1; kill <= this.#options.kills; kill++) {
      await sleep(PAUSE_MS_MIN + this.#random() * PAUSE_MS_SPREAD)
      await this.#killOnce(kill)
    }
    await sleep(PAUSE_MS_MIN)
    this.#startWatching()
    while (sum(this.#clients.map((client) => client.acknowledged)) <= WRITES_MIN) await this.#untilAllWrite()
  }

  async stopClients(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.stop()))
  }

  async verify(): Promise<KillResult> {
    const { kills, signal, seed } = this.#options
    const { keysRead, lost, doubled } = await checkAll(this.#clients, this.#cluster.endpoints, this.#connect)
    const violations = this.#clients.flatMap((client) => client.violations)
    const withPrefix = (word: string): readonly string[] =>
      violations.filter((line) => line.startsWith(`${word}: `))
    const errors: Record<string, number> = {}
    for (const client of this.#clients)
      for (const [line, count] of client.errors) errors[line] = (errors[line] ?? 0) + count
    return {
      kills,
      signal,
      seed,
      acknowledged: sum(this.#clients.map((client) => client.acknowledged)),
      unknown: sum(this.#clients.map((client) => client.unknown)),
      keysRead,
      lost: [...lost, ...withPrefix('lost')],
      doubled: [...doubled, ...withPrefix('doubled')],
      stale: [...this.#stale, ...violations.filter((line) => !/^(lost|doubled): /.test(line))],
      errors,
      survivorErrors: this.#survivorErrors,
      gapMs: {
        cluster: distribution(this.#gaps.cluster),
        survivors: distribution(this.#gaps.survivors),
        attached: distribution(this.#gaps.attached),
        rejoin: distribution(this.#gaps.rejoin),
      },
      startMs: distribution(this.#starts),
      stopMs: distribution(this.#stops),
      exits: this.#exits,
    }
  }

  async #killOnce(kill: number): Promise<void> {
    const leader = await this.#cluster.leader()
    const index = this.#cluster.nodes.indexOf(leader)
    const attached = this.#clients.filter((client) => client.at === index)
    const survivors = this.#clients.filter((client) => client.at !== index)
    const failuresBefore = countFailures(survivors)
    this.#startWatching()
    const exitReason = await this.#stopLeader(leader)
    this.#exits[exitReason] = (this.#exits[exitReason] ?? 0) + 1
    // A single node takes no writes until it restarts, so its startup is part of the gap.
    const isSingleNode = this.#cluster.nodes.length === 1
    if (isSingleNode) await this.#restart(leader)
    await this.#untilAllWrite()
    await sleep(SETTLE_MS)
    this.#survivorErrors += countFailures(survivors) - failuresBefore
    const gap = this.#takeGaps(survivors, attached)
    if (!isSingleNode) {
      this.#startWatching()
      await this.#restart(leader)
      const nowMs = performance.now()
      this.#gaps.rejoin.push(...this.#clients.map((client) => client.gap.stop(nowMs)))
    }
    for (const client of this.#clients) client.returnToPreferredNode()
    this.#options.onKill?.(
      `kill ${kill}: ${leader.id}, no write for ${Math.round(gap)} ms, restarted in ${Math.round(leader.lastStartMs)} ms`,
    )
  }

  async #restart(leader: NodeProcess): Promise<void> {
    if (this.#frozen === null) {
      await this.#options.afterKill?.(leader)
      await leader.start()
      this.#starts.push(leader.lastStartMs)
    } else {
      this.#stale.push(...(await this.#frozen.thaw()))
      this.#frozen = null
    }
    await this.#cluster.untilSettled()
  }

  /** Signals the leader, and returns the signal or exit code for the report. */
  async #stopLeader(leader: NodeProcess): Promise<string> {
    const beforeMs = performance.now()
    const { signal } = this.#options
    let exitReason: string = signal
    if (signal === 'SIGKILL') await leader.kill()
    else if (signal === 'SIGSTOP') this.#frozen = await freeze(this.#cluster, leader, FROZEN_MS)
    else exitReason = describeExit(await leader.terminate())
    this.#stops.push(performance.now() - beforeMs)
    return exitReason
  }

  #startWatching(): void {
    const nowMs = performance.now()
    this.#all.start(nowMs)
    for (const client of this.#clients) {
      client.freshKeys()
      client.gap.start(nowMs)
    }
  }

  /** Records all gaps, and returns the cluster-wide one. */
  #takeGaps(survivors: readonly NumberedClient[], attached: readonly NumberedClient[]): number {
    const nowMs = performance.now()
    const gap = this.#all.stop(nowMs)
    this.#gaps.cluster.push(gap)
    this.#gaps.survivors.push(...survivors.map((client) => client.gap.stop(nowMs)))
    this.#gaps.attached.push(...attached.map((client) => client.gap.stop(nowMs)))
    return gap
  }

  /** Waits for two acknowledgements per client, because the first may belong to an earlier write. */
  async #untilAllWrite(): Promise<void> {
    const before = this.#clients.map((client) => client.gap.count)
    const endMs = performance.now() + RECOVERY_MS_MAX
    while (!this.#clients.every((client, at) => client.gap.count >= (before[at] ?? 0) + 2)) {
      if (performance.now() > endMs)
        throw new Error(`clients could not write for ${RECOVERY_MS_MAX} ms\n${this.#cluster.logs()}`)
      await sleep(POLL_MS)
    }
  }
}

function describeExit({ code, signal }: Exit): string {
  return signal ?? `code ${code}`
}

function countFailures(clients: readonly NumberedClient[]): number {
  return sum(clients.map((client) => client.unknown + sum([...client.errors.values()])))
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}
