/** A temporary Holdfast node for a benchmark, on an empty directory and free ports, and the output that the scripts share. */
import { mkdtemp, rm } from 'node:fs/promises'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { renderColumns } from '../../src/cli-support/columns.ts'
import { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { LoadClient } from '../load/load-client.ts'
import type { LoadFigures, LoadTask } from '../load/load-task.ts'

export type Row = readonly [what: string, target: string, measured: string]

export type NodeOptions = {
  readonly flags?: readonly string[]
  readonly environment?: Readonly<Record<string, string>>
  /** A command prefix that executes the node in the same process, for example in a cgroup. */
  readonly launcher?: readonly string[]
  readonly program?: string
}

const ANY_PORTS = ['redis', 'http', 'peer', 'milvus'].map((name) => `--${name}-port=0`)
const CLIENTS = 50
const VALUE_BYTES = 128
const FILL_PIPELINE = 64

export async function withNode<Result>(
  { flags = [], environment = {}, launcher = [], ...program }: NodeOptions,
  use: (node: NodeProcess) => Promise<Result>,
): Promise<Result> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-cost-'))
  const node = new NodeProcess({
    id: 'n1',
    directory: join(directory, 'data'),
    flags: [...ANY_PORTS, ...flags],
    environment,
    launcher,
    ...program,
  })
  try {
    await node.start()
    return await use(node)
  } finally {
    if (node.isRunning) await node.kill()
    await rm(directory, { recursive: true, force: true })
  }
}

/** Runs `use` with `count` load processes. */
export async function withLoads<Result>(
  count: number,
  use: (clients: readonly LoadClient[]) => Promise<Result>,
): Promise<Result> {
  const clients = Array.from({ length: count }, () => new LoadClient())
  try {
    return await use(clients)
  } finally {
    for (const client of clients) client.close()
  }
}

/** A load task for this node. Omitted settings default to those of keys/main.ts. */
export function taskFor(
  node: NodeProcess,
  task: Pick<LoadTask, 'test' | 'keys' | 'extent'> & Partial<LoadTask>,
): LoadTask {
  const defaults = { clients: CLIENTS, pipeline: 1, valueBytes: VALUE_BYTES, order: 'random' } as const
  return { protocol: 'redis', ...node.redis, pids: [node.pid], ...defaults, ...task }
}

/** Writes each of the first `keys` keys once. */
export function fill(
  client: LoadClient,
  node: NodeProcess,
  keys: number,
  more: Partial<LoadTask> = {},
): Promise<LoadFigures> {
  const extent = { requests: keys }
  return client.run(
    taskFor(node, { test: 'set', keys, extent, pipeline: FILL_PIPELINE, order: 'inTurn', ...more }),
  )
}

export function printRows(rows: readonly Row[]): void {
  console.log(renderColumns(['WHAT', 'TARGET', 'MEASURED'], rows))
  console.log(
    `load average ${loadavg()
      .map((load) => load.toFixed(1))
      .join(' ')}`,
  )
}
