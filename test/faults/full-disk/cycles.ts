/**
 * Full-disk cycles on real nodes: write until writes are refused, read, delete, and write again. Every step checks its
 * result.
 */
import assert from 'node:assert/strict'
import { MIB, type SmallNode, until } from './small-node.ts'
import type { Deletion, Workload } from './workload.ts'

const WRITERS = 8
const LOG_TAIL_CHARS = 6_000

export type Restart = 'SIGTERM' | 'SIGKILL' | null

export class FullDiskRun {
  readonly #nodes: readonly SmallNode[]
  readonly #workload: Workload
  #items: number[] = []
  #next = 0

  /** The workload must be connected. */
  constructor(nodes: readonly SmallNode[], workload: Workload) {
    this.#nodes = nodes
    this.#workload = workload
  }

  /** With `restart`, every node is stopped and started while the disk is full. Returns one line of figures. */
  async cycle(deletion: Deletion, restart: Restart): Promise<string> {
    await this.fill()
    if (restart !== null) {
      await Promise.all(this.#nodes.map((node) => node.stop(restart)))
      await Promise.all(this.#nodes.map((node) => node.start()))
      await this.#workload.connect(this.#nodes.at(-1) as SmallNode)
      // Fill the disk again: after a restart the node no longer requires the extra free space for resuming writes, so a few more
      // may fit.
      await this.fill()
    }
    await this.verify()
    const storedMib = Math.round((this.#items.length * this.#workload.itemBytes) / MIB)
    const startMs = performance.now()
    await this.delete(deletion)
    await until('a write succeeds', () => this.tryWrite()).catch((cause: unknown) => {
      const logs = this.#nodes.map(({ log }) => log.slice(-LOG_TAIL_CHARS)).join('\n')
      throw new Error(`writes did not resume after ${deletion.name} of ${storedMib} MiB:\n${logs}`, { cause })
    })
    const seconds = (performance.now() - startMs) / 1_000
    assert(seconds < 60, `writes resumed after ${seconds} s`)
    await until('every node is healthy', () => this.#allReport(200))
    return `full at ${storedMib} MiB; ${restart ?? 'no restart'}; ${deletion.name}; writable after ${seconds.toFixed(1)} s`
  }

  /** Ends when writes are refused and every node reports it. Reclamation in progress can admit more writes at first. */
  async fill(): Promise<void> {
    const writeUntilRefused = async (): Promise<void> => {
      while (await this.tryWrite());
    }
    await Promise.all(Array.from({ length: WRITERS }, writeUntilRefused))
    await until('every node reports the full disk', async () => {
      await writeUntilRefused()
      return this.#allReport(503)
    })
  }

  verify(): Promise<void> {
    return this.#workload.verify(this.#items)
  }

  async delete(deletion: Deletion): Promise<void> {
    this.#items = [...(await deletion.run(this.#items))]
  }

  /** False when refused with `diskFull`; any other error is thrown. */
  async tryWrite(): Promise<boolean> {
    const item = this.#next++
    try {
      await this.#workload.write(item)
      this.#items.push(item)
      return true
    } catch (error) {
      if (!/diskFull|error 2002/.test(String(error))) throw error
      // In a cluster, an attempt made before an election may have been applied, so remove the item.
      if (this.#nodes.length > 1) await this.#workload.remove(item)
      return false
    }
  }

  async #allReport(status: 200 | 503): Promise<boolean> {
    const replies = await Promise.all(this.#nodes.map((node) => node.get('/healthz?format=json')))
    return replies.every(
      (reply) => reply.status === status && reply.text.includes('diskFull') === (status === 503),
    )
  }
}
