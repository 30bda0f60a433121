/**
 * The limit of every wait for a cluster to recover from a fault. It only detects a hang, so it is far longer than a slow host
 * needs. bench/recovery.md has the times of recoveries.
 */
export const HANG_TIMEOUT_MS = 120_000
