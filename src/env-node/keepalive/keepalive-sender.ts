/**
 * Runs in the watchdog thread and sends keepalives while the main thread is busy.
 *
 * Failure model: a killed or frozen process sends nothing, so its failover is not delayed. Keepalives also stop
 * when the main thread has been blocked for `BLOCKED_MS_MAX`. Receivers bound the delay that an endless loop can
 * cause. The next keepalive reopens a closed connection. Network errors are ignored here; the peer transport reports them,
 * because its own connection to the same address fails too.
 */
import { readFileSync } from 'node:fs'
import type { KeepaliveTarget } from '../../env/keepalive.ts'
import type { Connection } from '../../env/network.ts'
import { createNodeNetwork } from '../network/node-network.ts'
import { type KeepaliveUpdate, sharedClockMs } from './keepalive-contract.ts'

/**
 * How long the main thread may be non-runnable before keepalives stop. Even a CPU-bound thread sleeps briefly: in page
 * faults, and while helper threads collect garbage.
 */
const BLOCKED_MS_MAX = 500
const CONNECT_TIMEOUT_MS = 2_000

export class KeepaliveSender {
  readonly #connections = new Map<number, Connection>()
  #timer: NodeJS.Timeout | undefined
  #lastRunnableMs = Number.NEGATIVE_INFINITY
  #sendUntilMs = Number.NEGATIVE_INFINITY

  update(update: KeepaliveUpdate): void {
    for (const [id, connection] of this.#connections) if (!update.targets.has(id)) connection.destroy()
    // Connect in advance, because a TLS handshake needs the peer's event loop, which may be busy with the same write that stalls
    // this node.
    for (const [id, target] of update.targets) this.#connectionTo(id, target, update)
    clearTimeout(this.#timer)
    if (update.targets.size > 0) this.#poll(update)
  }

  #poll(update: KeepaliveUpdate): void {
    const { lastTurn, electionTimeoutMs, targets } = update
    const nowMs = performance.now()
    const thresholdMs = electionTimeoutMs / 3
    const stalledMs = (sharedClockMs() - Atomics.load(lastTurn, 0)) | 0
    if (stalledMs >= thresholdMs) {
      if (isMainThreadRunnable()) this.#lastRunnableMs = nowMs
      const blockedMs = Math.min(stalledMs, nowMs - this.#lastRunnableMs)
      // Keep sending for one election timeout after the stall, because the event loop may stall again before it has sent its
      // heartbeats.
      if (blockedMs < BLOCKED_MS_MAX) this.#sendUntilMs = nowMs + electionTimeoutMs
    }
    const isSending = nowMs < this.#sendUntilMs
    if (isSending)
      for (const [id, target] of targets) this.#connectionTo(id, target, update).write(target.message)
    const delayMs = isSending || stalledMs >= thresholdMs ? thresholdMs / 2 : thresholdMs - stalledMs
    this.#timer = setTimeout(() => this.#poll(update), delayMs)
  }

  #connectionTo(id: number, target: KeepaliveTarget, { certificates }: KeepaliveUpdate): Connection {
    const open = this.#connections.get(id)
    if (open !== undefined) return open
    const network = createNodeNetwork(
      certificates === null ? {} : { certificates: { read: () => certificates } },
    )
    const connection = network.connect(target.address, { timeoutMs: CONNECT_TIMEOUT_MS })
    connection.handle({ onData: () => {}, onClose: () => this.#connections.delete(id) })
    connection.write(target.hello)
    this.#connections.set(id, connection)
    return connection
  }
}

/** Whether the main thread is running or waiting for a CPU, as opposed to blocked in a system call. */
function isMainThreadRunnable(): boolean {
  try {
    const stat = readFileSync(`/proc/self/task/${process.pid}/stat`, 'latin1')
    return stat[stat.lastIndexOf(')') + 2] === 'R'
  } catch {
    // Without procfs the state is unknown, so assume runnable. Receivers still limit how long keepalives can delay an election.
    return true
  }
}
