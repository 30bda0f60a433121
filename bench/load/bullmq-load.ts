/** Runs empty jobs through BullMQ, which test/compatibility/redis-libraries/setup.sh installs outside the root package. */
import { type EventEmitter, once } from 'node:events'
import { createRequire } from 'node:module'
import type { Endpoint } from '../../test/compatibility/differential/redis-server.ts'

type Client = EventEmitter & { waitUntilReady(): Promise<unknown>; close(): Promise<void> }
type Queue = Client & { add(name: string, data: object, options: object): Promise<unknown> }
type BullMq = {
  readonly Queue: new (name: string, options: object) => Queue
  readonly Worker: new (name: string, handle: () => Promise<void>, options: object) => Client
}

const load = createRequire(new URL('../../test/compatibility/redis-libraries/', import.meta.url))

/** Kvrocks refuses `MAXLEN ~`, so its runs use scripts that trim exactly. Returns a function that undoes the edit. */
export function useExactTrimming(): () => void {
  const scripts = Object.values(load('bullmq/dist/cjs/scripts') as Record<string, { content: string }>)
  const originals = scripts.map((script) => ({ script, content: script.content }))
  for (const script of scripts) script.content = script.content.replaceAll(/["']~["'],/g, '')
  return () => {
    for (const { script, content } of originals) script.content = content
  }
}

/** Adds jobs for `produceMs` while a worker runs. The rate is measured from the first add to the last completion. */
export async function runJobs(
  server: Endpoint,
  name: string,
  produceMs: number,
  concurrency: number,
): Promise<{ readonly jobs: number; readonly perSecond: number }> {
  const { Queue, Worker } = load('bullmq') as BullMq
  // Kvrocks has the commands that BullMQ needs, but reports Redis 4.0.
  const options = {
    connection: { host: server.host, port: server.port },
    concurrency,
    skipVersionCheck: true,
  }
  const queue = new Queue(name, options)
  const worker = new Worker(name, async () => {}, options)
  try {
    await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()])
    let [added, completed] = [0, 0]
    const beginMs = performance.now()
    const produce = async (): Promise<void> => {
      while (performance.now() < beginMs + produceMs)
        await queue.add('job', { number: added++ }, { removeOnComplete: true })
    }
    worker.on('completed', () => completed++)
    await Promise.all(Array.from({ length: concurrency }, produce))
    while (completed < added) await once(worker, 'completed')
    return { jobs: completed, perSecond: (1_000 * completed) / (performance.now() - beginMs) }
  } finally {
    await Promise.all([queue.close(), worker.close()])
  }
}
