/**
 * The watchdog thread. It polls the shared counters, serves `GET /livez` on its own port, and logs to
 * standard error when the event loop or the WAL stalls and when it recovers.
 *
 * It writes to the descriptor directly, because a worker's `process.stderr` goes through the main thread,
 * which may be the one that is stuck. It also hosts the keepalive sender.
 */

import assert from 'node:assert/strict'
import { writeSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { parentPort, workerData } from 'node:worker_threads'
import type { KeepaliveUpdate } from './keepalive/keepalive-contract.ts'
import type { KeepaliveSender } from './keepalive/keepalive-sender.ts'
import { lazyImport } from './lazy-import.ts'
import { isOutOfDescriptors } from './limits/open-files.ts'
import { formatPrettyLine } from './logging/pretty-line.ts'
import { createProgressMonitor, type Verdict } from './progress-monitor.ts'
import {
  BEATS,
  LOG_BEGUN,
  LOG_FINISHED,
  type WatchdogWorkerData,
  type WatchdogWorkerMessage,
} from './watchdog-contract.ts'

const SAMPLE_INTERVAL_MS = 100
const MAX_CONNECTIONS = 64
const REQUEST_TIMEOUT_MS = 5_000
const IMPORT_RETRY_MS = 1_000
const STANDARD_ERROR = 2

let verdict: Verdict = { kind: 'alive' }

/** Loaded on first use: a node without peers never needs it. */
let sender: Promise<KeepaliveSender> | null = null

serve(workerData as WatchdogWorkerData)
parentPort?.on('message', (update: KeepaliveUpdate) => {
  sender ??= createSender()
  void sender.then((loaded) => loaded.update(update))
})

/** Waits for free file descriptors, because an error would end this thread and with it `/livez`. */
async function createSender(): Promise<KeepaliveSender> {
  const load = lazyImport(() => import('./keepalive/keepalive-sender.ts'))
  for (;;) {
    try {
      return new (await load()).KeepaliveSender()
    } catch (error) {
      if (!isOutOfDescriptors(error)) throw error
      await sleep(IMPORT_RETRY_MS)
    }
  }
}

function serve(data: WatchdogWorkerData): void {
  const counters = new Int32Array(data.shared)
  const evaluate = createProgressMonitor(data.limits)
  setInterval(() => {
    const before = verdict
    verdict = evaluate.evaluate({
      nowMs: performance.now(),
      beats: Atomics.load(counters, BEATS),
      // Read the finished count first, so that a write that starts between the two reads does not appear finished.
      logFinished: Atomics.load(counters, LOG_FINISHED),
      logBegun: Atomics.load(counters, LOG_BEGUN),
    })
    if (before.kind !== verdict.kind) report(before, verdict, data.isPretty)
  }, SAMPLE_INTERVAL_MS)
  if (data.listen === null) return post({ kind: 'ready', host: '', port: 0 })
  listen(data.listen)
}

function listen(address: { readonly host: string; readonly port: number }): void {
  const server = createServer({ requestTimeout: REQUEST_TIMEOUT_MS, keepAlive: false }, answer)
  // The oldest connection is evicted, so that idle clients cannot make a liveness probe fail.
  const sockets = new Set<Socket>()
  server.on('connection', (socket) => {
    sockets.add(socket.once('close', () => sockets.delete(socket)))
    const [oldest] = sockets
    if (sockets.size > MAX_CONNECTIONS && oldest !== undefined) sockets.delete(oldest.destroy())
  })
  server.once('error', (error: NodeJS.ErrnoException) => post({ kind: 'failed', errno: error.code ?? 'EIO' }))
  server.listen(address.port, address.host, () => {
    const bound = server.address()
    assert(bound !== null && typeof bound === 'object')
    post({ kind: 'ready', host: bound.address, port: bound.port })
  })
}

function answer(request: IncomingMessage, response: ServerResponse): void {
  response.setHeader('connection', 'close')
  const isKnown = request.url === '/livez' && (request.method === 'GET' || request.method === 'HEAD')
  if (!isKnown) return void response.writeHead(404).end()
  const status = verdict.kind === 'alive' ? 200 : 503
  response.writeHead(status, { 'content-type': 'application/json', 'cache-control': 'no-store' })
  response.end(`${JSON.stringify(describe(verdict))}\n`)
}

function describe(about: Verdict): object {
  if (about.kind === 'alive') return { status: 'alive' }
  return { status: 'wedged', part: about.part, stuckMs: Math.round(about.stuckMs), reason: reasonOf(about) }
}

function reasonOf(about: Verdict & { readonly kind: 'wedged' }): string {
  const forMs = `for ${Math.round(about.stuckMs)} ms`
  return about.part === 'main loop'
    ? `the event loop has been blocked ${forMs}: this node serves no requests`
    : `a WAL write has been pending ${forMs}: the disk is stalled, and no write can be acknowledged`
}

function report(before: Verdict, after: Verdict, isPretty: boolean): void {
  const isStalled = after.kind === 'wedged'
  const part = isStalled ? after.part : before.kind === 'wedged' ? before.part : 'main loop'
  const message = isStalled ? reasonOf(after) : `the ${part === 'log' ? 'WAL' : 'event loop'} has resumed`
  const level = isStalled ? 'error' : 'warning'
  const line = `${JSON.stringify({ level, time: new Date().toISOString(), component: 'watchdog', message })}\n`
  try {
    writeSync(STANDARD_ERROR, isPretty ? formatPrettyLine(line) : line)
  } catch {
    // Ignore a failed write: standard error may be a full pipe, and /livez still reports the stall.
  }
}

function post(message: WatchdogWorkerMessage): void {
  assert(parentPort !== null)
  parentPort.postMessage(message)
}
