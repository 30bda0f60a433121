/** Reads the measurements of bench/probes/loop-probe.ts from a node's process. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { LoopReading } from './loop-probe.ts'

/** Longer than the interval at which the probe writes its readings. */
const SETTLE_MS = 1_200
const POLL_MS = 20

export function probeEnvironment(file: string): Readonly<Record<string, string>> {
  return {
    NODE_OPTIONS: `--import ${new URL('loop-probe.ts', import.meta.url).href}`,
    LOOP_PROBE_FILE: file,
  }
}

export async function resetProbe(file: string): Promise<void> {
  await sleep(SETTLE_MS)
  writeFileSync(`${file}.reset`, '')
  while (existsSync(`${file}.reset`)) await sleep(POLL_MS)
}

export async function readProbe(file: string): Promise<LoopReading> {
  await sleep(SETTLE_MS)
  return JSON.parse(readFileSync(file, 'utf8')) as LoopReading
}

export function describeReading(reading: LoopReading): string {
  const { cpuMsMax, gcMsOfMax, wallMsMax, cpuOver20Ms, stretches, callbackCpuMsMax, callbacksOver20Ms } =
    reading
  return (
    `${cpuMsMax.toFixed(1)} ms CPU (${gcMsOfMax.toFixed(1)} in GC), ${wallMsMax.toFixed(1)} ms wall time, ` +
    `${cpuOver20Ms} of ${stretches} over 20 ms CPU; ` +
    `longest callback ${callbackCpuMsMax.toFixed(1)} ms CPU, ${callbacksOver20Ms} over 20 ms`
  )
}
