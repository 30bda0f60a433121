/**
 * Closes the connections of one client that have stopped carrying bytes, as when a NAT forgets them. Their owners then
 * reconnect and resend.
 *
 * Silence alone does not show a broken connection, because the node's event loop may be stalled, and closing would only
 * repeat its work. So the watch pings a silent connection, then opens a second one to the same address. If the node answers
 * there, and the first stays silent, the first is broken. A busy node keeps a connection alive with heartbeats
 * (redis/heartbeats.ts).
 *
 * Time is counted in timer callbacks, so that a stall of this process is not mistaken for a stall of the node.
 */
import type { Clock, Timer } from '../env/clock.ts'
import { startPeriodicTask } from '../env/periodic-task.ts'
import { checkIntervalMs, graceMs, listenIntervalMs, type ResolvedPolicy } from './policy.ts'

export type WatchedHost = {
  readonly name: string
  /** Resolves if the host answers on a new connection, which it then closes. */
  testNewConnection(): Promise<void>
}

export type WatchedConnection = {
  readonly host: WatchedHost
  /** Increases whenever bytes arrive. */
  readonly received: () => number
  /** What the owner waits for. A message may take any time, so its connection is pinged less often. */
  readonly expects: () => 'reply' | 'message' | null
  /** Whether closing would lose messages, or fail a call that is not safe to repeat. The silence must then last `graceMs`. */
  readonly needsGrace?: () => boolean
  readonly ping: () => void
  /** Called at every check, whether or not the connection is silent. */
  readonly onCheck?: () => void
  readonly close: (cause: Error) => void
}

/** The cause with which the watch closes a connection whose host answers on another. */
export class BrokenConnectionError extends Error {}

type Silence = {
  readonly received: number
  /** The checks without a ping while the owner expects a message. */
  quietChecks: number
  /** The checks from the ping on. */
  checks: number
  /** The check that opens a second connection. */
  testAt: number
  isTesting: boolean
  hostAnsweredAt: number | null
}

/** A client with other hosts gives up a connection to an unresponsive one after this many attempt timeouts. */
export const SILENT_ATTEMPTS_MAX = 5
/** The ping has had a whole interval by this check. */
const SUSPECT_CHECKS = 2
/** TCP resends a lost packet after 200 ms at the earliest, so a shorter silence does not show a broken connection. */
const RETRANSMISSION_MS = 300
/** The longest recent silence is forgotten at this rate per check. */
const DECAY = 0.98

export class ConnectionWatch {
  readonly #clock: Pick<Clock, 'setTimer'>
  readonly #policy: ResolvedPolicy
  readonly #hostCount: number
  readonly #connections = new Map<WatchedConnection, Silence>()
  /** The silent connections to one host share a test. */
  readonly #tests = new Map<WatchedHost, Promise<void>>()
  /** The longest recent silence of each host, in whole intervals. A distant or busy host gets more time. */
  readonly #usualChecks = new Map<WatchedHost, number>()
  /** Runs only while a connection is waiting. */
  #timer: Timer | null = null

  constructor(clock: Pick<Clock, 'setTimer'>, policy: ResolvedPolicy, hostCount: number) {
    this.#clock = clock
    this.#policy = policy
    this.#hostCount = hostCount
  }

  /** The interval at which a busy node should send heartbeats. */
  get heartbeatMs(): number {
    return Math.ceil(checkIntervalMs(this.#policy))
  }

  /** Cancel the result when the connection closes. */
  add(connection: WatchedConnection): Timer {
    this.#reset(connection)
    this.wake()
    const cancel = (): void => {
      this.#connections.delete(connection)
      if (this.#connections.size === 0) this.#sleep()
    }
    return { cancel }
  }

  /** Call when a connection may have begun to wait. */
  wake(): void {
    if (this.#timer !== null || this.#connections.size === 0) return
    for (const connection of this.#connections.keys()) this.#reset(connection)
    this.#timer = startPeriodicTask(this.#clock, checkIntervalMs(this.#policy), () => this.#checkAll())
  }

  #sleep(): void {
    this.#timer?.cancel()
    this.#timer = null
  }

  #reset(connection: WatchedConnection): void {
    const received = connection.received()
    this.#connections.set(connection, {
      received,
      quietChecks: 0,
      checks: 0,
      testAt: SUSPECT_CHECKS,
      isTesting: false,
      hostAnsweredAt: null,
    })
  }

  #checkAll(): void {
    const quietChecksMax = listenIntervalMs(this.#policy) / checkIntervalMs(this.#policy)
    let hasNewSuspect = false
    let isAnyWaiting = false
    for (const [host, checks] of this.#usualChecks) this.#usualChecks.set(host, checks * DECAY)
    for (const [connection, silence] of this.#connections) {
      connection.onCheck?.()
      const expects = connection.expects()
      isAnyWaiting ||= expects !== null || silence.checks > 0
      if (connection.received() !== silence.received) {
        const { host } = connection
        this.#usualChecks.set(host, Math.max(silence.checks - 1, this.#usualChecks.get(host) ?? 0))
        this.#reset(connection)
      } else if (
        silence.checks > 0 ||
        expects === 'reply' ||
        (expects === 'message' && ++silence.quietChecks >= quietChecksMax - 1)
      ) {
        this.#check(connection, silence)
        hasNewSuspect ||= silence.checks === SUSPECT_CHECKS
      }
    }
    // Connections often break together. Test the idle ones now, so that later calls do not discover them one by one.
    if (hasNewSuspect)
      for (const [connection, silence] of this.#connections)
        if (silence.checks === 0) this.#check(connection, silence)
    if (!isAnyWaiting) this.#sleep()
  }

  #check(connection: WatchedConnection, silence: Silence): void {
    const { attemptTimeoutMs, deadlineMs } = this.#policy
    const intervalMs = checkIntervalMs(this.#policy)
    const checks = ++silence.checks
    if (checks === 1) {
      connection.ping()
      const extraChecks = Math.round(2 * (this.#usualChecks.get(connection.host) ?? 0))
      silence.testAt = Math.min(SUSPECT_CHECKS + extraChecks, attemptTimeoutMs / 2 / intervalMs)
    }
    if (checks < silence.testAt) return
    // A node that resumes after a stall may answer the new connection first, so wait one whole interval more.
    const isBroken =
      silence.hostAnsweredAt !== null &&
      checks > silence.hostAnsweredAt + 1 &&
      checks * intervalMs >= this.#silenceMsMin(connection)
    const isUnresponsive =
      checks * intervalMs >= SILENT_ATTEMPTS_MAX * attemptTimeoutMs &&
      (this.#hostCount > 1 || checks * intervalMs >= deadlineMs)
    // Repeated retransmissions look the same, so the next connection gets more time. Otherwise a large request might never pass a lossy link.
    if (isBroken) this.#usualChecks.set(connection.host, checks)
    const message = `${connection.host.name} does not reply`
    if (isBroken || isUnresponsive) connection.close(new (isBroken ? BrokenConnectionError : Error)(message))
    else if (!silence.isTesting) this.#test(connection.host, silence)
  }

  #silenceMsMin(connection: WatchedConnection): number {
    if (connection.needsGrace?.() === true) return graceMs(this.#policy)
    return Math.min(RETRANSMISSION_MS, this.#policy.attemptTimeoutMs)
  }

  #test(host: WatchedHost, silence: Silence): void {
    const test = this.#tests.get(host) ?? host.testNewConnection().finally(() => this.#tests.delete(host))
    this.#tests.set(host, test)
    silence.isTesting = true
    // The next check repeats a test that failed.
    test.then(
      () => (silence.hostAnsweredAt = silence.checks),
      () => (silence.isTesting = false),
    )
  }
}
