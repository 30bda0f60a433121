/** Measures the disk's sync rate with repeated 128-byte appends. It is the upper bound for one client's durable writes. */
import { closeSync, fdatasyncSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createHistogram } from 'node:perf_hooks'

export type DiskRate = { readonly syncsPerSecond: number; readonly p50Us: number; readonly p99Us: number }

const APPEND_BYTES = 128

export function measureDisk(durationMs: number): DiskRate {
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-disk-'))
  const file = openSync(join(directory, 'log'), 'a')
  const bytes = Buffer.alloc(APPEND_BYTES, 'x')
  const latency = createHistogram()
  try {
    const beginMs = performance.now()
    let nowMs = beginMs
    while (nowMs - beginMs < durationMs) {
      writeSync(file, bytes)
      fdatasyncSync(file)
      const endMs = performance.now()
      latency.record(Math.max(1, Math.round((endMs - nowMs) * 1_000)))
      nowMs = endMs
    }
    return {
      syncsPerSecond: (latency.count / (nowMs - beginMs)) * 1_000,
      p50Us: latency.percentile(50),
      p99Us: latency.percentile(99),
    }
  } finally {
    closeSync(file)
    rmSync(directory, { recursive: true, force: true })
  }
}
