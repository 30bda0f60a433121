/** Two nodes on one host, loaded in turn. Absolute rates are noisy on a busy host, but the median of paired ratios is stable. */
import type { LoadTest } from '../src/cli/bench/resp-requests.ts'
import { renderColumns } from '../src/cli/columns.ts'
import type { NodeProcess } from '../test/faults/nemesis/node-process.ts'
import type { LoadClient } from './load/load-client.ts'
import type { LoadFigures } from './load/load-task.ts'
import { fill, taskFor } from './own-node.ts'

/** For JIT warm-up. */
const WARM_UP_ROUNDS = 1

export type PairedLoad = {
  readonly test: LoadTest
  readonly pipeline: number
  readonly figures: readonly [before: LoadFigures[], after: LoadFigures[]]
}

export type PairedRunSize = { readonly rounds: number; readonly measureMs: number; readonly keys: number }

/** Parses a list such as `get:1,set:16`, where each item is a test and a pipeline length. */
export function parseLoads(text: string): readonly PairedLoad[] {
  return text.split(',').map((load) => {
    const [test, pipeline] = load.split(':')
    return { test: test as LoadTest, pipeline: Number(pipeline), figures: [[], []] }
  })
}

export async function runInterleaved(
  client: LoadClient,
  nodes: readonly [before: NodeProcess, after: NodeProcess],
  loads: readonly PairedLoad[],
  { rounds, measureMs, keys }: PairedRunSize,
): Promise<void> {
  for (const node of nodes) await fill(client, node, keys)
  for (let round = 0; round < WARM_UP_ROUNDS + rounds; round++) {
    for (const { test, pipeline, figures } of loads) {
      // Alternate which node goes first.
      for (const at of round % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const)) {
        const extent = { warmUpMs: measureMs / 5, measureMs }
        const found = await client.run(taskFor(nodes[at], { test, keys, pipeline, extent }))
        if (round >= WARM_UP_ROUNDS) figures[at].push(found)
      }
    }
  }
}

/** Prints one line per load: the median of each node, and the median of their ratios. */
export function printPairs(
  loads: readonly PairedLoad[],
  columns: readonly { readonly title: string; readonly of: (figures: LoadFigures) => number }[],
): void {
  const titles = columns.flatMap(({ title }) => [`${title} BEFORE`, 'AFTER', 'RATIO'])
  const rows = loads.map(({ test, pipeline, figures: [before, after] }) => [
    `${test}, pipeline ${pipeline}`,
    ...columns.flatMap(({ of }) => {
      const ratios = after.map((figures, round) => of(figures) / of(before[round] as LoadFigures))
      return [rounded(median(before.map(of))), rounded(median(after.map(of))), spread(ratios)]
    }),
  ])
  console.log(renderColumns(['LOAD', ...titles], rows))
}

function median(numbers: readonly number[]): number {
  return numbers.toSorted((left, right) => left - right)[numbers.length >> 1] as number
}

function rounded(value: number): string {
  return value.toFixed(value < 100 ? 1 : 0)
}

function spread(ratios: readonly number[]): string {
  return `${median(ratios).toFixed(2)} (${Math.min(...ratios).toFixed(2)}–${Math.max(...ratios).toFixed(2)})`
}
