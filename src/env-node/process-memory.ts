/** The memory usage of the process. Reading it needs a file descriptor, so the last value is returned if none is available. */
let last = { rss: 0, heapUsed: 0 }

export function processMemory(): { readonly rss: number; readonly heapUsed: number } {
  try {
    last = process.memoryUsage()
  } catch {
    // Ignore the error: other code that opens files reports the exhaustion of file descriptors.
  }
  return last
}
