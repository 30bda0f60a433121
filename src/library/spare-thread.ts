/**
 * Keeps the thread of a closed `':memory:'` database for the next one. Test suites open one for each test, and loading and
 * compiling the node's code takes two thirds of a start. The spare thread does not keep the process alive.
 */
import { isDeepStrictEqual } from 'node:util'
import { isMainThread } from 'node:worker_threads'
import type { LogEntry } from '../api/api.ts'
import type { NodeThread } from './node-thread.ts'

const IDLE_MS_MAX = 10_000

let spare: { readonly thread: NodeThread; readonly timer: NodeJS.Timeout } | null = null
/**
 * The environment variables with which each thread started. A thread is reused only if they are unchanged, because they
 * hold object store credentials, for example.
 */
const environments = new WeakMap<NodeThread, NodeJS.ProcessEnv>()

export function takeThread(create: () => NodeThread, onLog: (entry: LogEntry) => void): NodeThread {
  const environment = { ...process.env }
  if (spare?.thread.hasFailed === false && isDeepStrictEqual(environments.get(spare.thread), environment)) {
    const { thread, timer } = spare
    spare = null
    clearTimeout(timer)
    thread.reuse(onLog)
    return thread
  }
  const thread = create()
  environments.set(thread, environment)
  return thread
}

/** Stops the thread's node. No handle may use the thread afterwards. */
export async function releaseThread(thread: NodeThread): Promise<void> {
  // Only the main thread keeps a spare. An application may terminate its own worker thread after `close()`, which
  // bypasses the exit gate.
  if (!isMainThread || !(await thread.vacate())) return thread.close()
  discardSpare()
  spare = { thread, timer: setTimeout(discardSpare, IDLE_MS_MAX).unref() }
}

function discardSpare(): void {
  clearTimeout(spare?.timer)
  // Ignore the result: the thread has no node whose stop could fail, and it logs its own failure.
  void Promise.allSettled([spare?.thread.close()])
  spare = null
}
