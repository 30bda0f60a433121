/**
 * Preloaded into a node (`--import`) to measure its longest event loop stall, in wall-clock time and in CPU time of the
 * main thread, which other processes cannot inflate. A timer fires every few milliseconds, and a stall is the interval
 * between two ticks. It can span several callbacks: under load, an iteration has one for each connection with input.
 * Each callback is also measured separately, including the microtasks that follow it.
 *
 * Readings are written to LOOP_PROBE_FILE every half second. Creating LOOP_PROBE_FILE.reset resets them.
 */
import { createHook } from 'node:async_hooks'
import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { PerformanceObserver } from 'node:perf_hooks'
import { isMainThread } from 'node:worker_threads'

export type LoopReading = {
  readonly wallMsMax: number
  readonly cpuMsMax: number
  /** The wall-clock time of garbage collection within that stall. */
  readonly gcMsOfMax: number
  /** The number of stalls above 20 ms of CPU time. */
  readonly cpuOver20Ms: number
  readonly stretches: number
  /** The highest CPU time of a single callback. */
  readonly callbackCpuMsMax: number
  readonly callbacksOver20Ms: number
}

const TICK_MS = 2
const WRITE_MS = 500
const LONG_MS = 20

const EMPTY: LoopReading = {
  wallMsMax: 0,
  cpuMsMax: 0,
  gcMsOfMax: 0,
  cpuOver20Ms: 0,
  stretches: 0,
  callbackCpuMsMax: 0,
  callbacksOver20Ms: 0,
}

const file = process.env['LOOP_PROBE_FILE']
if (isMainThread && file !== undefined) watch(file)

function watch(path: string): void {
  let reading: { -readonly [Name in keyof LoopReading]: number } = { ...EMPTY }
  let gcMs = 0
  new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) gcMs += duration
  }).observe({ entryTypes: ['gc'] })
  watchCallbacks((cpu) => {
    reading.callbackCpuMsMax = Math.max(reading.callbackCpuMsMax, cpu)
    if (cpu > LONG_MS) reading.callbacksOver20Ms += 1
  })
  let lastMs = performance.now()
  let lastCpuMs = cpuMs()
  setInterval(() => {
    const nowMs = performance.now()
    const nowCpuMs = cpuMs()
    const cpu = nowCpuMs - lastCpuMs
    reading.wallMsMax = Math.max(reading.wallMsMax, nowMs - lastMs - TICK_MS)
    if (cpu > reading.cpuMsMax) {
      reading.cpuMsMax = cpu
      reading.gcMsOfMax = gcMs
    }
    gcMs = 0
    reading.stretches += 1
    if (cpu > LONG_MS) reading.cpuOver20Ms += 1
    lastMs = nowMs
    lastCpuMs = nowCpuMs
  }, TICK_MS).unref()
  setInterval(() => {
    if (existsSync(`${path}.reset`)) {
      rmSync(`${path}.reset`)
      reading = { ...EMPTY }
    }
    writeFileSync(`${path}.tmp`, JSON.stringify(reading))
    renameSync(`${path}.tmp`, path)
  }, WRITE_MS).unref()
}

/** Nested callbacks count towards the outermost one, which lasts until the next outermost one begins. */
function watchCallbacks(ended: (cpuMs: number) => void): void {
  let depth = 0
  let lastCpuMs = cpuMs()
  createHook({
    before() {
      depth += 1
      if (depth > 1) return
      const nowCpuMs = cpuMs()
      ended(nowCpuMs - lastCpuMs)
      lastCpuMs = nowCpuMs
    },
    after() {
      depth = Math.max(0, depth - 1)
    },
    trackPromises: false,
  }).enable()
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}
