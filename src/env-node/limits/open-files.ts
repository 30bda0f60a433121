/** The file descriptors of the process, and the part of their limit that connections may use (docs/reference/limits.md). */
import { readdirSync, readFileSync, statSync } from 'node:fs'

export type OpenFiles = { readonly count: number; readonly limit: number }

/** Kept free for the WAL, engines, threads and outgoing connections. */
const RESERVE = { share: 1 / 8, min: 48, max: 1_024 }
/** Kept for unauthenticated connections, so that probes and peers can always connect. */
export const UNAUTHENTICATED_MIN = 32

/** The number of open files from which new clients are refused. */
export function clientThreshold(limit: number): number {
  const reserve = Math.min(RESERVE.max, Math.max(RESERVE.min, Math.floor(limit * RESERVE.share)))
  return limit - reserve - UNAUTHENTICATED_MIN
}

/** Null without Linux's /proc, and while no descriptor is free. */
export function measureOpenFiles(): OpenFiles | null {
  try {
    const limit = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]
    // Since Linux 6.2 the size of the directory is the count.
    const count = statSync('/proc/self/fd').size || readdirSync('/proc/self/fd').length
    return limit === undefined ? null : { count, limit: Number(limit) }
  } catch {
    return null
  }
}

export function isOutOfDescriptors(error: unknown): boolean {
  return ['EMFILE', 'ENFILE'].includes((error as NodeJS.ErrnoException).code ?? '')
}
