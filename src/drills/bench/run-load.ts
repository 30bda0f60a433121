/**
 * A closed-loop load generator: each connection sends a batch of requests, waits for all replies, and sends
 * the next. A request's latency runs from the sending of its batch to the arrival of its reply.
 *
 * A closed loop offers less load to a slow server, so rates are comparable, but latencies apply only at the
 * rate reached. A closed connection, an invalid reply, or STALL_MS without a reply fails the run. Error
 * replies are counted.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { createHistogram, type Histogram } from 'node:perf_hooks'
import { utf8ToBytes } from '../../base/bytes.ts'
import { authCommandOf } from '../../cli-support/ask-node.ts'
import { openSocket, type TlsSettings } from '../../client/tls-socket.ts'
import type { Requests } from './requests.ts'
import { formatRequest } from './resp-requests.ts'

const STALL_MS = 30_000
const STALL_CHECK_MS = 1_000
const READ_BYTES = 64 * 1_024
const MICROSECONDS_PER_MS = 1_000

export type LoadPlan = {
  readonly host: string
  readonly port: number
  readonly user?: string | undefined
  readonly password?: string | null
  readonly tls?: TlsSettings | undefined
  readonly clients: number
  readonly pipeline: number
  readonly makeRequests: (client: number) => Requests
  /** A fixed number of requests, or a fixed duration. Replies during the warm-up are not counted. */
  readonly extent: { readonly requests: number } | { readonly warmUpMs: number; readonly measureMs: number }
  /** Called when the measurement begins and ends, so that the caller can sample other resource usage. */
  readonly atEdge?: (edge: 'begin' | 'end') => void
}

export type LoadOutcome = {
  readonly requests: number
  readonly elapsedMs: number
  /** In microseconds. */
  readonly latency: Histogram
  readonly errors: number
  readonly firstError: string | null
  /** The number of null replies. */
  readonly absent: number
  /** The load generator's own share of one CPU, from 0 to 1. Near 1, it is the bottleneck. */
  readonly ownLoad: number
}

export type RunningLoad = {
  /** Requests answered so far, those of the warm-up included. */
  answered(): number
  readonly finished: Promise<LoadOutcome>
}

export function startLoad(plan: LoadPlan): RunningLoad {
  const loop = new LoadLoop(plan)
  return { answered: () => loop.answered, finished: loop.run() }
}

type Edge = { readonly atMs: number; readonly answered: number; readonly cpu: NodeJS.CpuUsage }

class LoadLoop {
  readonly #plan: LoadPlan
  readonly #latency = createHistogram()
  readonly #connections: Connection[] = []
  /** Requests that may still be sent. */
  #allowance: number
  #busy = 0
  #begin: Edge | null = null
  #end: Edge | null = null
  #settle: { resolve(): void; reject(error: Error): void } | null = null
  #failure: Error | null = null
  answered = 0

  constructor(plan: LoadPlan) {
    assert(plan.clients >= 1 && plan.pipeline >= 1)
    this.#plan = plan
    this.#allowance = 'requests' in plan.extent ? plan.extent.requests : Number.POSITIVE_INFINITY
  }

  async run(): Promise<LoadOutcome> {
    try {
      for (let client = 0; client < this.#plan.clients; client++)
        this.#connections.push(await this.#connect(client))
      await this.#drive()
    } finally {
      for (const connection of this.#connections) connection.close()
    }
    return this.#outcome()
  }

  async #connect(client: number): Promise<Connection> {
    const { makeRequests } = this.#plan
    const connection = new Connection(makeRequests(client), (chunk, length) =>
      this.#receive(connection, chunk, length),
    )
    await connection.open(this.#plan)
    connection.socket.on('error', (error) => this.#fail(error))
    connection.socket.on('close', () => {
      if (!connection.isClosed) this.#fail(new Error('the server closed a connection'))
    })
    return connection
  }

  async #drive(): Promise<void> {
    const finished = new Promise<void>((resolve, reject) => {
      this.#settle = { resolve, reject }
    })
    if (this.#failure !== null) throw this.#failure
    const { extent } = this.#plan
    const timers: NodeJS.Timeout[] = [this.#watchForStalls()]
    if ('requests' in extent) this.#markBegin()
    else {
      timers.push(setTimeout(() => this.#markBegin(), extent.warmUpMs))
      timers.push(setTimeout(() => this.#stopSending(), extent.warmUpMs + extent.measureMs))
    }
    try {
      for (const connection of this.#connections) this.#sendNext(connection)
      await finished
    } finally {
      for (const timer of timers) clearTimeout(timer)
      this.#settle = null
    }
  }

  #watchForStalls(): NodeJS.Timeout {
    let lastAnswered = -1
    let silentSinceMs = performance.now()
    return setInterval(() => {
      const nowMs = performance.now()
      if (this.answered !== lastAnswered) {
        lastAnswered = this.answered
        silentSinceMs = nowMs
      } else if (nowMs - silentSinceMs >= STALL_MS)
        this.#fail(new Error(`the server sent no reply for ${STALL_MS} ms`))
    }, STALL_CHECK_MS)
  }

  #markBegin(): void {
    this.#latency.reset()
    this.#plan.atEdge?.('begin')
    this.#begin = this.#edge()
  }

  #markEnd(): void {
    if (this.#end !== null) return
    this.#end = this.#edge()
    this.#plan.atEdge?.('end')
  }

  #edge(): Edge {
    return { atMs: performance.now(), answered: this.answered, cpu: process.cpuUsage() }
  }

  #stopSending(): void {
    this.#markEnd()
    this.#allowance = 0
    if (this.#busy === 0) this.#settle?.resolve()
  }

  #sendNext(connection: Connection): void {
    const count = Math.min(this.#plan.pipeline, this.#allowance)
    if (count === 0) {
      if (this.#busy === 0) {
        this.#markEnd()
        this.#settle?.resolve()
      }
      return
    }
    this.#allowance -= count
    this.#busy += 1
    connection.send(count)
  }

  #receive(connection: Connection, chunk: Buffer, length: number): void {
    try {
      const completed = connection.requests.receive(chunk, length)
      const urgent = connection.requests.takeUrgent()
      if (urgent !== null) connection.socket.write(urgent)
      if (completed === 0) return
      this.answered += completed
      // Record latencies after the measurement has ended too: these requests were sent before the end.
      const latencyUs = Math.max(1, Math.round((performance.now() - connection.sentMs) * MICROSECONDS_PER_MS))
      for (let reply = 0; reply < completed; reply++) this.#latency.record(latencyUs)
      connection.unanswered -= completed
      if (connection.unanswered > 0) return
      this.#busy -= 1
      this.#sendNext(connection)
    } catch (thrown) {
      this.#fail(thrown instanceof Error ? thrown : new Error(String(thrown)))
    }
  }

  #fail(error: Error): void {
    this.#failure ??= error
    this.#settle?.reject(this.#failure)
  }

  #outcome(): LoadOutcome {
    const [begin, end] = [this.#begin, this.#end]
    assert(begin !== null && end !== null)
    const elapsedMs = end.atMs - begin.atMs
    const cpuUs = end.cpu.user + end.cpu.system - begin.cpu.user - begin.cpu.system
    const all = this.#connections.map(({ requests }) => requests)
    return {
      requests: end.answered - begin.answered,
      elapsedMs,
      latency: this.#latency,
      errors: all.reduce((sum, { errors }) => sum + errors, 0),
      firstError: all.find(({ firstError }) => firstError !== null)?.firstError ?? null,
      absent: all.reduce((sum, { absent }) => sum + absent, 0),
      ownLoad: cpuUs / MICROSECONDS_PER_MS / elapsedMs,
    }
  }
}

class Connection {
  readonly requests: Requests
  readonly #receive: (chunk: Buffer, length: number) => void
  #socket: Socket | null = null
  sentMs = 0
  unanswered = 0
  isClosed = false

  constructor(requests: Requests, receive: (chunk: Buffer, length: number) => void) {
    this.requests = requests
    this.#receive = receive
  }

  get socket(): Socket {
    return this.#socket ?? assert.fail('the connection is not open')
  }

  async open({ host, port, user, password = null, tls }: LoadPlan): Promise<void> {
    let receive = this.#receive
    // All reads of a connection share one buffer, so replies allocate nothing.
    const socket = openSocket(
      {
        host,
        port,
        noDelay: true,
        onread: {
          buffer: Buffer.allocUnsafe(READ_BYTES),
          callback: (length, buffer) => {
            receive(buffer as Buffer, length)
            return true
          },
        },
      },
      tls,
    )
    this.#socket = socket
    await once(socket, tls === undefined ? 'connect' : 'secureConnect')
    const auth = authCommandOf({ user, password })
    if (auth !== null) {
      // Skip the reply to AUTH: if it failed, every request fails and is counted as an error.
      receive = (chunk, length) =>
        void (chunk.subarray(0, length).includes('\n') && socket.emit('authenticated'))
      socket.write(formatRequest(auth.map(utf8ToBytes)), 'latin1')
      await once(socket, 'authenticated', { signal: AbortSignal.timeout(STALL_MS) })
      receive = this.#receive
    }
    if (this.requests.preface !== null) socket.write(this.requests.preface)
  }

  close(): void {
    this.isClosed = true
    this.socket.destroy()
  }

  send(count: number): void {
    this.unanswered = count
    this.sentMs = performance.now()
    this.socket.write(this.requests.next(count))
  }
}
