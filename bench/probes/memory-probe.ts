/**
 * Preloaded into a node (`--import`) to measure its memory after a full garbage collection.
 *
 * Creating MEMORY_PROBE_FILE.ask triggers a collection, and the result is written to MEMORY_PROBE_FILE.
 */
import { existsSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { BroadcastChannel, isMainThread, threadId } from 'node:worker_threads'

type ThreadReading = { readonly heapBytes: number; readonly externalBytes: number }

export type MemoryReading = ThreadReading & {
  readonly residentBytes: number
  readonly descriptors: number
  /** By the name of the worker's module. Only the resident memory covers the workers that block instead of receiving messages. */
  readonly workers: Readonly<Record<string, ThreadReading>>
}

/** A worker announces itself with a message without a reading. */
type WorkerMessage = { readonly threadId: number; readonly name: string; readonly reading?: ThreadReading }

const POLL_MS = 100
const MEASURED_WORKER = /^(collections|rest|watchdog)-worker/

const file = process.env['MEMORY_PROBE_FILE']
const channel = new BroadcastChannel('memory-probe').unref()
if (file !== undefined && isMainThread) watch(file)
else if (file !== undefined) answer()

function measureThread(): ThreadReading {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  // Collect twice: the second pass frees what finalisers have released.
  collect()
  collect()
  const { heapUsed, external } = process.memoryUsage()
  return { heapBytes: heapUsed, externalBytes: external }
}

function answer(): void {
  const name = MEASURED_WORKER.exec(basename(process.argv[1] ?? ''))?.[1]
  if (name === undefined) return
  const post = (message: WorkerMessage): void => channel.postMessage(message)
  post({ threadId, name })
  channel.onmessage = ({ data }) => data === 'ask' && post({ threadId, name, reading: measureThread() })
}

function watch(path: string): void {
  const workers = new Map<number, WorkerMessage>()
  channel.onmessage = ({ data }) => workers.set((data as WorkerMessage).threadId, data as WorkerMessage)
  process.on('worker', (worker) => {
    const id = worker.threadId
    worker.once('exit', () => workers.delete(id))
  })
  const measure = async (): Promise<MemoryReading> => {
    for (const [id, { name }] of workers) workers.set(id, { threadId: id, name })
    channel.postMessage('ask')
    while ([...workers.values()].some(({ reading }) => reading === undefined)) {
      await sleep(POLL_MS)
      // Ask again, because a worker may have started since.
      if ([...workers.values()].some(({ reading }) => reading === undefined)) channel.postMessage('ask')
    }
    return {
      ...measureThread(),
      residentBytes: process.memoryUsage.rss(),
      descriptors: readdirSync('/proc/self/fd').length,
      workers: Object.fromEntries(
        [...workers.values()].map(({ name, reading }) => [name, reading as ThreadReading]),
      ),
    }
  }
  const poll = async (): Promise<void> => {
    if (existsSync(`${path}.ask`)) {
      writeFileSync(`${path}.tmp`, JSON.stringify(await measure()))
      renameSync(`${path}.tmp`, path)
      rmSync(`${path}.ask`)
    }
    setTimeout(() => void poll(), POLL_MS).unref()
  }
  void poll()
}
