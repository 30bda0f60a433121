/** The V8 heap sizes of a node's threads. */
import type { ResourceLimits } from 'node:worker_threads'

export const YOUNG_GENERATION_MIB = 24

/**
 * The heap limits of a node's busy threads. V8 divides the young generation into three, so this gives the 8 MiB semi-spaces of
 * `holdfast start` without a flag, which would also affect the application. By default, each thread's would slowly grow to 32 MiB.
 */
export const WORKER_LIMITS: ResourceLimits = { maxYoungGenerationSizeMb: YOUNG_GENERATION_MIB }
