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
import { CHECKS_PER_TIMEOUT, checkIntervalMs, type FailoverPolicy } from './policy.ts'

export type WatchedHost = {
  readonly name: string
  /** Resolves if the host answers on a new connection, which it then closes. */
  testNewConnection(): Promise<void>
}

export type WatchedConnection = {
  readonly host: WatchedHost
  /** Increases whenever bytes arrive. */
  readonly received: () => number
  /** Whether the owner expects a reply or a message. */
  readonly isWaiting: () => boolean
  /** Whether a working node may leave a ping unanswered, because it sends no heartbeats on this connection. */
  readonly mayBeBusy: () => boolean
  readonly ping: () => void
  /** Called at every check, whether or not the connection is silent. */
  readonly onCheck?: () => void
  readonly close: (cause: Error) => void
}

type Silence = {
  readonly received: number
  checks: number
  isTesting: boolean
  hostAnsweredAt: number | null
}

/** A client with other hosts gives up a connection to an unresponsive one after this many attempt timeouts. */
export const SILENT_ATTEMPTS_MAX = 5
/** The ping has had a whole interval by this check. */
const SUSPECT_CHECKS = 2

export class ConnectionWatch {
  readonly #clock: Pick<Clock, 'setTimer'>
  readonly #policy: FailoverPolicy
  readonly #hostCount: number
  readonly #connections = new Map<WatchedConnection, Silence>()
  /** The silent connections to one host share a test. */
  readonly #tests = new Map<WatchedHost, Promise<void>>()
  #timer: Timer | null = null

  constructor(clock: Pick<Clock, 'setTimer'>, policy: FailoverPolicy, hostCount: number) {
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
    this.#timer ??= startPeriodicTask(this.#clock, checkIntervalMs(this.#policy), () => this.#checkAll())
    const cancel = (): void => {
      this.#connections.delete(connection)
      if (this.#connections.size > 0) return
      this.#timer?.cancel()
      this.#timer = null
    }
    return { cancel }
  }

  #reset(connection: WatchedConnection): void {
    const received = connection.received()
    this.#connections.set(connection, { received, checks: 0, isTesting: false, hostAnsweredAt: null })
  }

  #checkAll(): void {
    let hasNewSuspect = false
    for (const [connection, silence] of this.#connections) {
      connection.onCheck?.()
      if (connection.received() !== silence.received) this.#reset(connection)
      else if (silence.checks > 0 || connection.isWaiting()) {
        this.#check(connection, silence)
        hasNewSuspect ||= silence.checks === SUSPECT_CHECKS
      }
    }
    // Connections often break together. Test the idle ones now, so that later calls do not discover them one by one.
    if (hasNewSuspect)
      for (const [connection, silence] of this.#connections)
        if (silence.checks === 0) this.#check(connection, silence)
  }

  #check(connection: WatchedConnection, silence: Silence): void {
    const checks = ++silence.checks
    if (checks === 1) connection.ping()
    if (checks < SUSPECT_CHECKS) return
    const owesReply = !connection.mayBeBusy()
    // A node that resumes after a stall may answer the new connection first, so wait one whole interval more.
    const isBroken = silence.hostAnsweredAt !== null && checks > silence.hostAnsweredAt + 1
    const isUnresponsive =
      checks >= SILENT_ATTEMPTS_MAX * CHECKS_PER_TIMEOUT &&
      ((owesReply && this.#hostCount > 1) ||
        checks * checkIntervalMs(this.#policy) >= this.#policy.deadlineMs)
    if (isBroken || isUnresponsive) connection.close(new Error(`${connection.host.name} does not reply`))
    else if (owesReply && !silence.isTesting) this.#test(connection.host, silence)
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
