/**
 * Seeds leave little behind, and much of it at once: fewer, larger collections. The buffers of simulated disks
 * have no limit of their own, which would start a full collection every two seconds. Code that only every tenth seed
 * runs is not to be forgotten in between, and compiled again.
 */
export const V8_FLAGS: readonly string[] = [
  '--max-semi-space-size=64',
  '--initial-old-space-size=512',
  '--heap-growing-percent=300',
  '--external-memory-accounted-in-global-limit',
  '--no-flush-bytecode',
]
