/** Counts of function calls, promises and allocations, and CPU profiles of all threads of the processes that were started with `probeEnvironment()`. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import type { Profiler, Runtime } from 'node:inspector'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import type { HeapInfo } from 'node:v8'
import type { ThreadResult } from './thread-probe.ts'

/** Calls or samples, by thread and function. */
export type Tally = Map<string, number>

const BENCH_URL = new URL('..', import.meta.url).href
const sockets = mkdtempSync(join(tmpdir(), 'holdfast-probes-'))
process.once('exit', () => rmSync(sockets, { recursive: true, force: true }))

export function probeEnvironment(): Record<string, string> {
  return { BENCH_PROBES: sockets, NODE_OPTIONS: `--import=${BENCH_URL}probes/thread-probe.ts` }
}

/** A thread's name starts with the position of its process in `pids`. */
async function ask<Result>(
  pids: readonly number[],
  method: string,
  params = {},
  domain = 'Profiler',
): Promise<ThreadResult<Result>[]> {
  const replies = pids.map(async (pid, at) => {
    const socket = connect(join(sockets, String(pid)))
    socket.write(JSON.stringify({ method: `${domain}.${method}`, params }))
    return ((await json(socket)) as ThreadResult<Result>[]).map((one) => ({
      ...one,
      thread: `${at}-${one.thread}`,
    }))
  })
  return (await Promise.all(replies)).flat()
}

function add(tally: Tally, thread: string, functionName: string, url: string, count: number): void {
  const name = `${thread} ${functionName || '(anonymous)'} ${url.replace(/^.*\/(src|node_modules)\//, '')}`
  if (count > 0) tally.set(name, (tally.get(name) ?? 0) + count)
}

/**
 * Counts the JavaScript calls during `work`, except the benchmark's own. V8 counts only functions that are already warm, and
 * discards optimised code for it, so call this after the timed rounds.
 */
export async function countCalls(pids: readonly number[], work: () => Promise<unknown>): Promise<Tally> {
  await ask(pids, 'enable')
  await ask(pids, 'startPreciseCoverage', { callCount: true })
  await work()
  const tally: Tally = new Map()
  for (const { thread, result } of await ask<Profiler.TakePreciseCoverageReturnType>(
    pids,
    'takePreciseCoverage',
  ))
    for (const { url, functions } of result?.result.filter((script) => !script.url.startsWith(BENCH_URL)) ??
      [])
      for (const { functionName, ranges } of functions)
        add(tally, thread, functionName, url, ranges[0]?.count ?? 0)
  await ask(pids, 'stopPreciseCoverage')
  return tally
}

/** Evaluates an expression in every thread, and adds up the results. A thread in which it is undefined adds nothing. */
async function sumInThreads(pids: readonly number[], expression: string): Promise<number> {
  let sum = 0
  for (const { thread, result } of await ask<Runtime.EvaluateReturnType>(
    pids,
    'evaluate',
    { expression },
    'Runtime',
  )) {
    assert.equal(result?.exceptionDetails, undefined, `${thread} cannot evaluate ${expression}`)
    sum += Number(result?.result.value ?? 0)
  }
  return sum
}

/** Runs in each thread. The function that it defines removes the hook, and returns the count. */
const START_COUNTING = `{
  let count = 0
  const stop = process.getBuiltinModule('node:v8').promiseHooks.onInit(() => count++)
  globalThis.endPromiseCount = () => (stop(), count)
}`

/** Counts the promises that are created during `work`. Each `await` counts as one. */
export async function countPromises(pids: readonly number[], work: () => Promise<unknown>): Promise<number> {
  await sumInThreads(pids, START_COUNTING)
  await work()
  return sumInThreads(pids, 'globalThis.endPromiseCount?.()')
}

/** Measures the KiB that all threads allocate on their JavaScript heaps during `work`, including what is collected again. */
export async function countAllocatedKib(
  pids: readonly number[],
  work: () => Promise<unknown>,
): Promise<number> {
  const total = "process.getBuiltinModule('node:v8').getHeapStatistics().total_allocated_bytes"
  await sumInThreads(pids, `void (globalThis.allocatedBefore = ${total})`)
  await work()
  return (await sumInThreads(pids, `${total} - (globalThis.allocatedBefore ?? 0)`)) / 1024
}

/** The JavaScript heap of each thread. `usedMib` includes garbage. */
export async function measureHeaps(
  pids: readonly number[],
): Promise<{ thread: string; usedMib: number; limitMib: number }[]> {
  const expression = "process.getBuiltinModule('node:v8').getHeapStatistics()"
  const replies = await ask<Runtime.EvaluateReturnType>(
    pids,
    'evaluate',
    { expression, returnByValue: true },
    'Runtime',
  )
  const mib = (bytes: number): number => Math.round(bytes / 2 ** 20)
  return replies.flatMap(({ thread, result }) => {
    const heap = result?.result.value as HeapInfo | undefined
    return heap === undefined
      ? []
      : { thread, usedMib: mib(heap.used_heap_size), limitMib: mib(heap.heap_size_limit) }
  })
}

/** Counts the samples during `work` by the function on top of the stack, and saves each thread's profile in `directory`. */
export async function sampleThreads(
  pids: readonly number[],
  work: () => Promise<unknown>,
  directory?: string,
): Promise<Tally> {
  await ask(pids, 'enable')
  await ask(pids, 'start')
  await work()
  const tally: Tally = new Map()
  if (directory !== undefined) mkdirSync(directory, { recursive: true })
  for (const { thread, result } of await ask<Profiler.StopReturnType>(pids, 'stop')) {
    if (result === undefined) continue
    if (directory !== undefined)
      writeFileSync(join(directory, `${thread}.cpuprofile`), JSON.stringify(result.profile))
    // These threads block in Atomics.wait and in syncs, which the sampler cannot tell from work.
    if (/log-lane|scan-worker/.test(thread)) continue
    for (const { callFrame, hitCount = 0 } of result.profile.nodes)
      if (callFrame.functionName !== '(idle)')
        add(tally, thread, callFrame.functionName, callFrame.url, hitCount)
  }
  return tally
}

export function totalOf(tally: Tally): number {
  return [...tally.values()].reduce((sum, count) => sum + count, 0)
}

/** The `top` largest counts, each divided by `divisor`. */
export function renderTally(tally: Tally, divisor: number, top: number): string {
  return [...tally]
    .toSorted(([, left], [, right]) => right - left)
    .slice(0, top)
    .map(([name, count]) => `${(count / divisor).toFixed(1).padStart(7)}  ${name}`)
    .join('\n')
}
