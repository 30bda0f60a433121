/** The settings of a node's process on Linux, which are read only at process start. Plain JavaScript, because main.js imports it. */

/**
 * By default glibc keeps an arena per thread and never returns large freed buffers, which accounts for a fifth of a
 * node's memory (docs/internals/design/cpu-and-memory.md).
 */
export const ALLOCATOR = {
  MALLOC_ARENA_MAX: '2',
  MALLOC_MMAP_THRESHOLD_: String(128 * 1024),
  MALLOC_TRIM_THRESHOLD_: String(4 * 1024 * 1024),
}

/**
 * V8's young generation, in MiB. A scavenge copies all live objects while the event loop waits, so half of the default
 * size halves the longest pause at the same throughput.
 */
export const YOUNG_SPACE = '--max-semi-space-size=8'
