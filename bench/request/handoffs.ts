/**
 * The cost of `open()`'s threads alone: an empty message passes through one worker to a second and back. For a commit, the
 * second worker also writes to a preallocated file and syncs it.
 */
import { once } from 'node:events'
import { fdatasyncSync, openSync, writeSync } from 'node:fs'
import { parentPort, Worker, workerData } from 'node:worker_threads'
import type { Calls } from './workload.ts'

type Stage = { readonly path: string; readonly isLast: boolean }

const RECORD = Buffer.alloc(512, 1)
const FILE_RECORDS = 8_192

const start = (stage: Stage): Worker => new Worker(import.meta.filename, { workerData: stage })

export function handoffCalls(path: string): Calls {
  const worker = start({ path, isLast: false })
  const send = (syncs: boolean): Promise<unknown> => {
    worker.postMessage(syncs)
    return once(worker, 'message')
  }
  return { get: () => send(false), commit: () => send(true) }
}

if (parentPort !== null) {
  const [port, { path, isLast }] = [parentPort, workerData as Stage]
  if (isLast) {
    const file = openSync(path, 'w')
    for (let record = 0; record < FILE_RECORDS; record++) writeSync(file, RECORD)
    let records = 0
    port.on('message', (syncs: boolean) => {
      if (syncs) {
        writeSync(file, RECORD, 0, RECORD.length, (records++ % FILE_RECORDS) * RECORD.length)
        fdatasyncSync(file)
      }
      port.postMessage(null)
    })
  } else {
    const next = start({ path, isLast: true }).on('message', () => port.postMessage(null))
    port.on('message', (syncs: boolean) => next.postMessage(syncs))
  }
}
