/**
 * `node bench/snapshots.ts [--rows 100000,1000000] [--rounds 3]`: CreateSnapshot latency, and the speed and memory of a restore
 * against pre-encoded inserts of the same rows. One node with its default store; no collection is loaded. Linux only.
 *
 * The node restarts before the restore, so that inserts and restore both start in a fresh process and have their own peak memory.
 */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { renderColumns } from '../src/cli/columns.ts'
import type { RestoreInfo, SnapshotInfo } from '../src/server/collections/snapshots/snapshot-info.ts'
import { withClients } from '../test/compatibility/fixtures/clients.ts'
import { succeeded } from '../test/integration/milvus-client.ts'
import { createBulkCollection, encodeInserts, sendInserts } from '../test/support/collections/bulk-rows.ts'
import { numberOption } from '../tools/number-option.ts'
import { cpuMicroseconds, peakMib, residentMib } from './probes/process-usage.ts'
import { BenchNode } from './vectors/bench-node.ts'

const POLL_MS = 20
const SNAPSHOT = ['default', 'source', 'bench'] as const

type Cost = { readonly seconds: number; readonly cpuSeconds: number; readonly extraMib: number }
type Round = Record<'insert' | 'create' | 'export' | 'restore', Cost>

async function measure({ pid }: BenchNode, work: () => Promise<unknown>): Promise<Cost> {
  // Resets the kernel's record of the peak resident size.
  writeFileSync(`/proc/${pid}/clear_refs`, '5')
  const [resident, cpu, startedMs] = [residentMib([pid]), cpuMicroseconds([pid]), performance.now()]
  await work()
  return {
    seconds: (performance.now() - startedMs) / 1e3,
    cpuSeconds: (cpuMicroseconds([pid]) - cpu) / 1e6,
    extraMib: peakMib(pid) - resident,
  }
}

async function until(wanted: string, read: () => Promise<unknown>): Promise<void> {
  for (;;) {
    const info = JSON.parse(String(await read())) as SnapshotInfo | RestoreInfo
    assert.equal('reason' in info ? info.reason : info.problem, '')
    if (info.state === wanted) return
    await sleep(POLL_MS)
  }
}

async function runRound(inserts: readonly Buffer[]): Promise<Round> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-bench-'))
  const data = join(directory, 'holdfast')
  const node = new BenchNode(directory, undefined)
  const round: Partial<Round> = {}
  try {
    const address = await node.start()
    await withClients(data, async (redis, milvus) => {
      await createBulkCollection(milvus, 'source', 1)
      round.insert = await measure(node, () => sendInserts(address, inserts))
      round.create = await measure(node, () =>
        succeeded(milvus.createSnapshot({ collection_name: 'source', snapshot_name: 'bench' })),
      )
      round.export = await measure(node, () =>
        until('COMMITTED', () => redis.call('HOLDFAST.SNAPSHOT', 'DESCRIBE', ...SNAPSHOT)),
      )
    })
    await node.stop()
    await node.start()
    await withClients(data, async (redis, milvus) => {
      await succeeded(milvus.getCollectionStatistics({ collection_name: 'source' }))
      round.restore = await measure(node, async () => {
        const id = String(await redis.call('HOLDFAST.SNAPSHOT', 'RESTORE', ...SNAPSHOT, 'default', 'target'))
        await until('Completed', () => redis.call('HOLDFAST.SNAPSHOT', 'JOB', id))
      })
    })
    return round as Round
  } finally {
    await node.stop()
    await rm(directory, { recursive: true, force: true })
  }
}

const FIGURES: readonly (readonly [
  name: string,
  aim: string,
  digits: number,
  of: (round: Round, rows: number) => number,
])[] = [
  ['CreateSnapshot, ms', '≤ 50', 0, ({ create }) => create.seconds * 1e3],
  ['export, rows/s', '', 0, (round, rows) => rows / round.export.seconds],
  ['insert, rows/s', '', 0, ({ insert }, rows) => rows / insert.seconds],
  ['restore, rows/s', '', 0, ({ restore }, rows) => rows / restore.seconds],
  ['restore speed / insert speed', '≥ 1', 2, ({ insert, restore }) => insert.seconds / restore.seconds],
  [
    'restore CPU time / insert CPU time',
    '',
    2,
    ({ insert, restore }) => restore.cpuSeconds / insert.cpuSeconds,
  ],
  ['insert, extra MiB', '', 0, ({ insert }) => insert.extraMib],
  ['restore, extra MiB', '≤ 128', 0, ({ restore }) => restore.extraMib],
]

const { values } = parseArgs({
  options: { rows: { type: 'string', default: '100000,1000000' }, rounds: { type: 'string', default: '3' } },
})
for (const rows of values.rows.split(',').map((text) => numberOption('rows', text))) {
  const inserts = encodeInserts('source', 0, rows)
  const rounds: Round[] = []
  while (rounds.length < numberOption('rounds', values.rounds)) rounds.push(await runRound(inserts))
  const lines = FIGURES.map(([name, aim, digits, of]) => {
    const sorted = rounds
      .map((round) => of(round, rows))
      .sort((left, right) => left - right)
      .map((value) => value.toFixed(digits))
    return [name, aim, String(sorted[sorted.length >> 1]), `${sorted[0]} to ${sorted.at(-1)}`]
  })
  console.log(renderColumns([`${rows} ROWS`, 'AIM', 'MEDIAN', 'RANGE'], lines))
}
