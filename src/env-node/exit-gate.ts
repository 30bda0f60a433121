/**
 * Keeps Node.js from terminating a worker thread inside a native addon. A thread that exits terminates all its descendant
 * threads, and the Node-API calls of a terminated thread fail: usearch then aborts the process, and RocksDB's binding
 * dereferences null.
 *
 * A thread that starts such workers owns a gate in shared memory, which all its descendants inherit. Its `exit` listener closes
 * the gate and waits until no descendant is inside. A descendant is inside either for one synchronous call (`nativeCall`), or,
 * if it uses an asynchronous addon, until it has ended itself between two callbacks (`exitWithAncestors`).
 *
 * Failure model: a thread that is terminated from outside, or runs out of heap, runs no `exit` listener. It does not protect its
 * descendants, unless `startGuarded` has started it, and it may never leave its ancestors' gates, so every wait has a timeout.
 */
import assert from 'node:assert/strict'
import {
  getEnvironmentData,
  isMainThread,
  setEnvironmentData,
  threadId,
  type Worker,
} from 'node:worker_threads'

/**
 * The key under which worker threads inherit the gates. Several copies of the package may share a process, so change the key
 * whenever the gate's memory layout changes.
 */
const GATES_KEY = 'holdfast:exit-gates:1'
const [CLOSED, CALLS, THREADS] = [0, 1, 2]
/**
 * How long an exiting thread waits for native calls. The timeout is long, because Node.js would wait for the call anyway
 * before it could end the thread.
 */
const CALLS_TIMEOUT_MS = 60_000
/** A thread that does not return to its event loop in this time is running JavaScript, where termination is safe. */
const THREADS_TIMEOUT_MS = 3_000

type Gate = { readonly owner: number; readonly cells: Int32Array<SharedArrayBuffer> }

export type GuardedWorker = {
  readonly worker: Worker
  /** Terminates the worker once neither it nor a descendant is in a `nativeCall`. */
  readonly terminate: () => Promise<unknown>
}

const ancestors = readGates().flatMap(({ owner, cells }) => (owner === threadId ? [] : [cells]))

/** Call this before starting a worker that uses an addon, itself or through workers of its own. Idempotent. */
export function guardExit(): void {
  const gates = readGates()
  if (gates.some(({ owner }) => owner === threadId)) return
  const cells = createCells()
  setEnvironmentData(GATES_KEY, [...gates, { owner: threadId, cells }])
  process.on('exit', () => {
    Atomics.store(cells, CLOSED, 1)
    Atomics.notify(cells, CLOSED)
    waitUntilZero(cells, THREADS, THREADS_TIMEOUT_MS)
    waitUntilZero(cells, CALLS, CALLS_TIMEOUT_MS)
  })
}

/** Starts a worker with a gate of its own, so that this thread can terminate it safely. */
export function startGuarded(start: () => Worker): GuardedWorker {
  guardExit()
  const [gates, cells] = [readGates(), createCells()]
  setEnvironmentData(GATES_KEY, [...gates, { owner: threadId, cells }])
  let worker: Worker
  try {
    worker = start()
  } finally {
    setEnvironmentData(GATES_KEY, gates)
  }
  const terminate = async (): Promise<unknown> => {
    Atomics.store(cells, CLOSED, 1)
    for (let count = Atomics.load(cells, CALLS); count > 0; count = Atomics.load(cells, CALLS))
      if ((await Atomics.waitAsync(cells, CALLS, count, CALLS_TIMEOUT_MS).value) === 'timed-out') break
    return worker.terminate()
  }
  return { worker, terminate }
}

/** Runs a synchronous call into an addon. If an ancestor is exiting, this blocks until the thread is terminated. Do not nest. */
export function nativeCall<Result>(call: () => Result): Result {
  // This thread increments the counter before it checks the gate, and the owner closes the gate before it reads the counter, so
  // at least one sees the other's write.
  enter(CALLS)
  const closed = ancestors.find(isClosed)
  if (closed !== undefined) {
    leave(CALLS)
    for (;;) Atomics.wait(closed, CLOSED, 1)
  }
  try {
    return call()
  } finally {
    leave(CALLS)
  }
}

/** Makes this worker end itself when an ancestor exits. Call it once, before the worker first uses an addon. */
export function exitWithAncestors(): void {
  assert(!isMainThread)
  enter(THREADS)
  process.on('exit', () => leave(THREADS))
  for (const cells of ancestors)
    void Promise.resolve(Atomics.waitAsync(cells, CLOSED, 0).value).then(exitIfAncestorExits)
  exitIfAncestorExits()
}

/**
 * Exits immediately if an ancestor is exiting. Call it in a worker with a backlog of messages, which would otherwise handle
 * them all before it exits.
 */
export function exitIfAncestorExits(): void {
  if (ancestors.some(isClosed)) process.exit()
}

function createCells(): Gate['cells'] {
  return new Int32Array(new SharedArrayBuffer(3 * Int32Array.BYTES_PER_ELEMENT))
}

function readGates(): readonly Gate[] {
  return (getEnvironmentData(GATES_KEY) as readonly Gate[] | undefined) ?? []
}

function isClosed(cells: Int32Array): boolean {
  return Atomics.load(cells, CLOSED) === 1
}

function enter(counter: number): void {
  for (const cells of ancestors) Atomics.add(cells, counter, 1)
}

function leave(counter: number): void {
  for (const cells of ancestors) {
    Atomics.sub(cells, counter, 1)
    if (isClosed(cells)) Atomics.notify(cells, counter)
  }
}

function waitUntilZero(cells: Int32Array, counter: number, timeoutMs: number): void {
  const deadlineMs = performance.now() + timeoutMs
  for (let count = Atomics.load(cells, counter); count > 0; count = Atomics.load(cells, counter))
    if (Atomics.wait(cells, counter, count, deadlineMs - performance.now()) === 'timed-out') return
}
