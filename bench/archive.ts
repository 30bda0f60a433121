/**
 * The log archive: what it costs a node, how many seconds of writes it leaves at risk, and how fast it is replayed.
 *
 *   node bench/archive.ts [--rounds 7] [--seconds 2] [--keys 100000] [--results DIRECTORY]
 *
 * Two nodes, one with `archive-interval=1s` to a local directory, are loaded in turn, and ratios are taken within a round.
 * Each turn ends only when the archive has caught up, so that the other node does not pay for the upload.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { holdfastArguments } from '../src/cli/demo/child-node.ts'
import type { NodeProcess } from '../test/faults/nemesis/node-process.ts'
import { connectResp } from '../test/faults/nemesis/resp-connection.ts'
import { archiveStatusOf, untilArchived } from '../test/support/until-archived.ts'
import { numberOption } from '../tools/number-option.ts'
import type { LoadClient } from './load/load-client.ts'
import {
  type ArchiveRestore,
  type ArchiveRound,
  type ArchiveRun,
  renderArchive,
} from './reports/archive-report.ts'
import { RESULTS, type RunRecord, SMOKE_RESULTS, saveRun, startRun } from './results.ts'
import { fill, taskFor, withLoad, withNode } from './stores/own-node.ts'

const ROUNDS = 7
const SECONDS = 2
const KEYS = 100_000
const PIPELINES = [1, 16]
/** The large archive has at least this many times the SETs of the small one. */
const SIZE_FACTOR = 4
const POLL_MS = 50
/** Makes a process print its resource usage when it exits. */
const USAGE_PROBE = `data:text/javascript,process.on('exit',()=>console.log('usage',JSON.stringify(process.resourceUsage())))`

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: String(ROUNDS) },
    seconds: { type: 'string', default: String(SECONDS) },
    keys: { type: 'string', default: String(KEYS) },
    results: { type: 'string' },
  },
})
const rounds = numberOption('--rounds', values.rounds)
const seconds = numberOption('--seconds', values.seconds)
const measureMs = seconds * 1_000
const keys = numberOption('--keys', values.keys)

type Checkpoint = { readonly timeMs: number; readonly commands: number }

/** The longest time for which a write was acknowledged and not restorable while `work` ran. */
async function longestRiskMs({ directory }: NodeProcess, work: Promise<unknown>): Promise<number> {
  const startMs = Date.now()
  let [longestMs, isFinished] = [0, false]
  void work.finally(() => {
    isFinished = true
  })
  while (!isFinished) {
    const coveredMs = (await archiveStatusOf(directory))?.restorableUntilMs ?? 0
    longestMs = Math.max(longestMs, Date.now() - Math.max(coveredMs, startMs))
    await sleep(POLL_MS)
  }
  return longestMs
}

async function takeCheckpoint(node: NodeProcess): Promise<Checkpoint> {
  const connection = await connectResp(node.redis)
  const stats = String(await connection.call('INFO', 'commandstats'))
  connection.close()
  return { timeMs: Date.now(), commands: Number(/cmdstat_set:calls=(\d+)/.exec(stats)?.[1] ?? 0) }
}

async function restore(folder: string, { timeMs, commands }: Checkpoint): Promise<ArchiveRestore> {
  const directory = join(folder, 'restored')
  const words = [
    'backup',
    'restore',
    '--from',
    join(folder, 'store'),
    '--data-dir',
    directory,
    '--at',
    new Date(timeMs).toISOString(),
  ]
  const startMs = performance.now()
  const child = spawn(process.execPath, ['--import', USAGE_PROBE, ...holdfastArguments(words)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const [out, [code]] = await Promise.all([child.stdout.toArray(), once(child, 'exit')])
  const elapsedMs = performance.now() - startMs
  assert(code === 0 && out.join('').includes('and the archive'), out.join(''))
  const usage = JSON.parse(/usage (.*)/.exec(out.join(''))?.[1] ?? '') as NodeJS.ResourceUsage
  await rm(directory, { recursive: true })
  return { sets: commands, seconds: elapsedMs / 1_000, peakMib: usage.maxRSS / 1_024 }
}

async function measure(
  client: LoadClient,
  plain: NodeProcess,
  archiving: NodeProcess,
  folder: string,
): Promise<Omit<ArchiveRun, keyof RunRecord>> {
  await untilArchived(archiving.directory)
  for (const node of [plain, archiving]) await fill(client, node, keys)
  const loads = PIPELINES.map((pipeline) => ({ pipeline, rounds: [] as ArchiveRound[] }))
  const checkpoints: Checkpoint[] = []
  let riskMs = 0
  const load = async (node: NodeProcess, pipeline: number): Promise<number> => {
    const running = client.run(
      taskFor(node, { test: 'set', keys, pipeline, extent: { warmUpMs: measureMs / 5, measureMs } }),
    )
    // Both nodes are polled, so that the polling costs them the same.
    const longestMs = await longestRiskMs(node, running)
    if (node === archiving) riskMs = Math.max(riskMs, longestMs)
    if (node === archiving) await untilArchived(node.directory)
    return (await running).requestsPerSecond
  }
  for (let round = 0; round < rounds; round++) {
    console.error(`round ${round + 1} of ${rounds}`)
    for (const { pipeline, rounds: found } of loads) {
      found.push(
        round % 2 === 0
          ? { plain: await load(plain, pipeline), archiving: await load(archiving, pipeline) }
          : { archiving: await load(archiving, pipeline), plain: await load(plain, pipeline) },
      )
    }
    checkpoints.push(await takeCheckpoint(archiving))
  }
  const small = checkpoints[Math.floor(rounds / SIZE_FACTOR)] as Checkpoint
  let large = checkpoints.at(-1) as Checkpoint
  while (large.commands < SIZE_FACTOR * small.commands) {
    await fill(client, archiving, keys)
    large = await takeCheckpoint(archiving)
  }
  await untilArchived(archiving.directory)
  // A gap starts a backup, so the restore would replay fewer SETs than were counted.
  assert.equal((await archiveStatusOf(archiving.directory))?.gap, null)
  for (const node of [plain, archiving]) await node.kill()
  console.error(`restoring ${small.commands} and ${large.commands} SETs`)
  return { seconds, loads, riskMs, small: await restore(folder, small), large: await restore(folder, large) }
}

const record = startRun(['archive'])
const folder = await mkdtemp(join(tmpdir(), 'holdfast-archive-'))
await mkdir(join(folder, 'store'))
try {
  const flags = ['--backup-to', join(folder, 'store'), '--archive-interval=1s']
  const figures = await withNode({}, (plain) =>
    withNode({ flags }, (archiving) => withLoad((client) => measure(client, plain, archiving, folder))),
  )
  const run: ArchiveRun = { ...record, ...figures }
  console.log(`${renderArchive(run)}\nLongest time at risk: ${run.riskMs} ms`)
  const isReduced = rounds < ROUNDS || seconds < SECONDS || keys < KEYS
  console.error(
    `saved in ${saveRun(values.results ?? (isReduced ? SMOKE_RESULTS : RESULTS), 'archive', run)}`,
  )
} finally {
  await rm(folder, { recursive: true, force: true })
}
