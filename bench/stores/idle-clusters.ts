/**
 * Suspends three-node clusters (SIGSTOP) while another store is measured, because their heartbeats use a few percent of
 * a small host's CPU. Before its own load, a cluster is resumed and given time to agree on a leader.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Subject } from './subjects.ts'

/** After the election, the nodes' connections, caches and clocks also need time to recover. */
const SETTLE_MS = 500

export class IdleClusters {
  readonly #subjects: readonly Subject[]
  readonly #stopped = new Set<number>()

  constructor(subjects: readonly Subject[]) {
    this.#subjects = subjects
  }

  /** Suspends every cluster except the one that this subject needs. */
  async runOnly(subject: Subject): Promise<void> {
    for (const { settle, pids } of this.#subjects) {
      if (settle === undefined) continue
      for (const pid of pids) if (!subject.pids.includes(pid)) this.#stop(pid)
    }
    const wasStopped = subject.pids.some((pid) => this.#stopped.has(pid))
    for (const pid of subject.pids) this.#continue(pid)
    if (!wasStopped) return
    await sleep(SETTLE_MS)
    await subject.settle?.()
    await sleep(SETTLE_MS)
  }

  #stop(pid: number): void {
    if (this.#stopped.has(pid)) return
    process.kill(pid, 'SIGSTOP')
    this.#stopped.add(pid)
  }

  #continue(pid: number): void {
    if (!this.#stopped.delete(pid)) return
    process.kill(pid, 'SIGCONT')
  }
}
