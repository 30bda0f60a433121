/** A cluster whose nodes lose their unsynced writes at each kill. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import type { NodeProcess } from '../node-process.ts'
import { pseudoRandom } from '../pseudo-random.ts'
import { type RealCluster, startCluster } from '../real-cluster.ts'
import { buildShim } from './build-shim.ts'
import { type PowerLossReport, shimEnvironment, simulatePowerLoss } from './power-loss.ts'

export type PowerLossClusterOptions = {
  readonly nodes: number
  readonly seed: number
  readonly flags?: readonly string[]
  /** Makes fsync and fdatasync no-ops on the nodes, which the test must then detect. */
  readonly ignoresFsync?: boolean
}

export type PowerLossCluster = {
  readonly cluster: RealCluster
  /** Call it between the kill and the restart of the node. */
  readonly losePower: (node: NodeProcess) => Promise<void>
  readonly reports: readonly PowerLossReport[]
  destroy(): Promise<void>
}

/** Probabilities that an unsynced sector survives, used in rotation. */
const CHANCES = [null, 0.5, 0.9] as const

export async function startPowerLossCluster(options: PowerLossClusterOptions): Promise<PowerLossCluster> {
  const shim = await buildShim()
  const random = pseudoRandom(options.seed)
  const reports: PowerLossReport[] = []
  const journals: string[] = []
  const pathsOf = (directory: string): { directory: string; journal: string } => ({
    directory,
    journal: `${directory}.undo`,
  })
  const cluster = await startCluster({
    nodes: options.nodes,
    flags: options.flags ?? [],
    environment: (_id, directory) => {
      journals.push(pathsOf(directory).journal)
      return shimEnvironment(shim, pathsOf(directory), { ignoresFsync: options.ignoresFsync ?? false })
    },
  })
  return {
    cluster,
    reports,
    losePower: async (node) => {
      assert(!node.isRunning, 'kill the node before simulating power loss')
      // With syncs disabled, discard everything; otherwise the test might find no data loss.
      const chance = options.ignoresFsync === true ? null : (CHANCES[reports.length % CHANCES.length] ?? null)
      reports.push(
        simulatePowerLoss({ ...pathsOf(node.directory), keep: chance === null ? null : { chance, random } }),
      )
    },
    destroy: async () => {
      await cluster.destroy()
      for (const journal of journals) rmSync(journal, { force: true })
    },
  }
}
