/** A fault that is injected for a while and then removed. */
import type { SimRandom } from '../../../../sim/world/random.ts'
import type { NemesisWorld } from '../nemesis-world.ts'
import type { NodeProcess } from '../node-process.ts'
import type { PauseMeter } from '../pause-meter.ts'

export type Family = 'process' | 'network' | 'disk' | 'leader'

export type Fault = {
  readonly name: string
  readonly family: Family
  /** Whether the fault needs namespaces, for a simulated network or a small disk. */
  readonly needsNamespaces: boolean
  /**
   * Takes about `durationMs`. Resolves with a description of the targets once the fault has undone what it can; nodes
   * may still be starting.
   */
  readonly run: (
    world: NemesisWorld,
    random: SimRandom,
    durationMs: number,
    writers: PauseMeter,
  ) => Promise<string>
}

/** Claims one node, runs `action` on it, and returns its ID. */
export async function onOneNode(
  world: NemesisWorld,
  random: SimRandom,
  action: (node: NodeProcess) => Promise<unknown>,
): Promise<string> {
  const node = await world.claim(random)
  if (node === null) return 'no node'
  try {
    await action(node)
  } finally {
    world.release(node)
  }
  return node.id
}

export async function repeat(durationMs: number, action: () => Promise<unknown>): Promise<void> {
  for (const endMs = performance.now() + durationMs; performance.now() < endMs;) await action()
}
