/**
 * Loaded into a measured process with `--import`. It passes each inspector request from a Unix socket to every thread, and
 * answers with their results. It opens no inspector session before the first request.
 */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { Session } from 'node:inspector/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'

export type ProbeRequest = { readonly method: string; readonly params?: object }
export type ThreadResult<Result> = { readonly thread: string; readonly result?: Result }

const workers = new Map<string, { readonly thread: string; reply?: (result?: unknown) => void }>()
let connected: Promise<Session> | undefined

async function connect(): Promise<Session> {
  const session = new Session()
  session.connect()
  session.on('NodeWorker.attachedToWorker', ({ params: { sessionId, workerInfo } }) =>
    workers.set(sessionId, { thread: workerInfo.url.replace(/^.*\/|[.].*$/g, '') }),
  )
  session.on('NodeWorker.detachedFromWorker', ({ params: { sessionId } }) => {
    workers.get(sessionId)?.reply?.()
    workers.delete(sessionId)
  })
  session.on('NodeWorker.receivedMessageFromWorker', ({ params: { sessionId, message } }) => {
    const { id, result } = JSON.parse(message) as { id?: number; result?: unknown }
    if (id !== undefined) workers.get(sessionId)?.reply?.(result)
  })
  await session.post('NodeWorker.enable', { waitForDebuggerOnStart: false })
  return session
}

/** A thread that started or ended during a measurement has no result. */
async function askThreads({ method, params }: ProbeRequest): Promise<ThreadResult<unknown>[]> {
  connected ??= connect()
  const session = await connected
  const results: ThreadResult<unknown>[] = [{ thread: 'main', result: await session.post(method, params) }]
  for (const [sessionId, worker] of workers) {
    const { promise, resolve } = Promise.withResolvers<unknown>()
    worker.reply = resolve
    const message = JSON.stringify({ id: 1, method, params })
    await session.post('NodeWorker.sendMessageToWorker', { sessionId, message })
    results.push({ thread: worker.thread, result: await promise })
  }
  return results
}

if (isMainThread) {
  const path = join(process.env.BENCH_PROBES ?? assert.fail('BENCH_PROBES is not set'), String(process.pid))
  // A node re-executes itself with the same pid.
  rmSync(path, { force: true })
  createServer((socket) =>
    socket.once('data', (request) => {
      void askThreads(JSON.parse(String(request)) as ProbeRequest).then((results) =>
        socket.end(JSON.stringify(results)),
      )
    }),
  )
    .listen(path)
    .unref()
}
