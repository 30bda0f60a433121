/**
 * V8 flags for simulator processes. Seeds allocate a lot and retain little, so the flags make garbage collections fewer and
 * larger. The buffers of simulated disks count towards the global heap limit, because a separate limit would trigger a full
 * garbage collection every two seconds. Bytecode is never flushed, so code that only every tenth seed runs is not
 * recompiled.
 */
export const V8_FLAGS: readonly string[] = [
  '--max-semi-space-size=64',
  '--initial-old-space-size=512',
  '--heap-growing-percent=300',
  '--external-memory-accounted-in-global-limit',
  '--no-flush-bytecode',
]
