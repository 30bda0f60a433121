/**
 * The cost of a full backup, of incremental backups after 1% of the data has changed, and of a restore, through `open()` and to a
 * directory. The values are 1,000 random base64 characters, in keys or in the rows of a table.
 *
 *   node bench/keys/backups.ts [--kind keys|rows] [--megabytes 100]
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { type Database, open } from '../../src/index.ts'
import { MAIN } from '../../test/support/cli-main.ts'

const BATCH = 500
const NODE_ID = 'bench'
/** The node counts as idle once it uses less than a tenth of a core over this period. */
const IDLE_MS = 500

const { values } = parseArgs({
  options: {
    kind: { type: 'string', default: 'keys' },
    megabytes: { type: 'string', default: '100' },
  },
})
const count = 1_000 * Number(values.megabytes)
assert(
  count > 0 && ['keys', 'rows'].includes(values.kind),
  'give a positive --megabytes, and --kind keys or rows',
)
const directory = mkdtempSync(join(tmpdir(), 'holdfast-backups-'))
const to = join(directory, 'backups')

function openSource(): Promise<Database> {
  return open({ dataDir: join(directory, 'data'), settings: { 'node-id': NODE_ID, 'backup-to': to } })
}

/** Writes every `step`th value. */
async function write(db: Database, step: number): Promise<void> {
  const table =
    values.kind === 'rows' ? await db.tables.create('rows', { schema: { value: 'string' } }) : null
  for (let first = 0; first < count; first += BATCH * step) {
    const length = Math.min(BATCH, Math.ceil((count - first) / step))
    const rows = Array.from({ length }, (_, at) => ({
      id: first + at * step,
      value: randomBytes(750).toString('base64'),
    }))
    await (table?.upsert(rows) ?? Promise.all(rows.map(({ id, value }) => db.keys.set(`key:${id}`, value))))
  }
}

async function cpuMsOf(run: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage()
  await run()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1_000
}

async function measure(db: Database, what: string, full = false): Promise<void> {
  while ((await cpuMsOf(() => sleep(IDLE_MS))) > IDLE_MS / 10);
  const beganMs = performance.now()
  const cpuMs = await cpuMsOf(async () => assert.equal((await db.backup({ to, full })).isFull, full))
  console.log(`${what}: ${Math.round(performance.now() - beganMs)} ms, ${Math.round(cpuMs)} ms of CPU time`)
}

let db = await openSource()
try {
  // With a stored backup, the schedule starts none for an hour.
  await db.backup({ to })
  console.log(`load: ${Math.round(await cpuMsOf(() => write(db, 1)))} ms of CPU time`)
  await measure(db, 'full backup', true)
  await write(db, 100)
  await measure(db, 'after a change of 1%')
  await db.close()
  db = await openSource()
  await write(db, 100)
  await measure(db, 'after a restart and a change of 1%')
  const beganMs = performance.now()
  const flags = ['--from', to, '--data-dir', join(directory, 'restored'), '--node-id', NODE_ID]
  execFileSync(process.execPath, [MAIN, 'backup', 'restore', ...flags], {
    stdio: 'pipe',
  })
  console.log(`restore: ${Math.round(performance.now() - beganMs)} ms`)
} finally {
  await db.close()
  rmSync(directory, { recursive: true })
}
