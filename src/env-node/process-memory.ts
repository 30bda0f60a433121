/** The memory usage of the process. Reading it needs a file descriptor, so the last value is returned if none is available. */
let last = { rss: 0, heapUsed: 0 }

export function processMemory(): { readonly rss: number; readonly heapUsed: number } {
  try {
    last = process.memoryUsage()
  } catch {
    // The code that needs a descriptor reports the exhaustion.
  }
  return last
}
