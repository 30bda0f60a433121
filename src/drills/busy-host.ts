/** Tells a failed drill on a busy host from one on an idle host. Waits for a CPU look like pauses and timeouts of the nodes. */
import { type CpuInfo, cpus } from 'node:os'

/** From this share of the host's CPU time on, processes wait for a CPU much of the time. */
const BUSY_SHARE_MIN = 0.85

/** Starts a measurement. The returned function gives a sentence for the report, or null unless the host has been busy since. */
export function watchHost(readCpus: () => readonly Pick<CpuInfo, 'times'>[] = cpus): () => string | null {
  const measure = (): { count: number; idleMs: number; totalMs: number } => {
    const times = readCpus().map((cpu) => cpu.times)
    return {
      count: times.length,
      idleMs: times.reduce((sum, { idle }) => sum + idle, 0),
      totalMs: times.reduce((sum, { user, nice, sys, irq, idle }) => sum + user + nice + sys + irq + idle, 0),
    }
  }
  const before = measure()
  return () => {
    const { count, idleMs, totalMs } = measure()
    if (totalMs <= before.totalMs) return null
    const busyShare = 1 - (idleMs - before.idleMs) / (totalMs - before.totalMs)
    if (busyShare < BUSY_SHARE_MIN) return null
    return `The host was busy: ${Math.round(busyShare * 100)}% of the time of its ${count === 1 ? 'CPU' : `${count} CPUs`} was in use. Waits for a CPU lengthen pauses and cause timeouts, so repeat the drill on an idle or larger host.`
  }
}
