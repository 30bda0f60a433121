/**
 * Preloaded into a node (`--import`) to measure its memory after a full garbage collection.
 *
 * Creating MEMORY_PROBE_FILE.ask triggers a collection, and the result is written to MEMORY_PROBE_FILE.
 */
import { existsSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isMainThread } from 'node:worker_threads'

export type MemoryReading = {
  readonly residentBytes: number
  readonly heapBytes: number
  readonly externalBytes: number
  readonly descriptors: number
}

const POLL_MS = 100

const file = process.env['MEMORY_PROBE_FILE']
if (isMainThread && file !== undefined) watch(file)

function watch(path: string): void {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  setInterval(() => {
    if (!existsSync(`${path}.ask`)) return
    // Collect twice: the second pass frees what finalisers have released.
    collect()
    collect()
    const { rss, heapUsed, external } = process.memoryUsage()
    const reading: MemoryReading = {
      residentBytes: rss,
      heapBytes: heapUsed,
      externalBytes: external,
      descriptors: readdirSync('/proc/self/fd').length,
    }
    writeFileSync(`${path}.tmp`, JSON.stringify(reading))
    renameSync(`${path}.tmp`, path)
    rmSync(`${path}.ask`)
  }, POLL_MS).unref()
}
