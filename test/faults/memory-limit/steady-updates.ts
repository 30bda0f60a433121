/**
 * Updates a table of 2 MB many times, and checks that the resident memory and the data directory level off: the last fifth of the run
 * may use little more than the second fifth. Then checks every row after a restart.
 *
 *   node test/faults/memory-limit/steady-updates.ts [--updates 500000] [--callers 50] [--rows-per-call 1]
 */
import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { getHeapSpaceStatistics } from 'node:v8'
import { summarize } from '../../../bench/reports/rounds.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { open } from '../../../src/index.ts'

const MIB = 2 ** 20
const ROWS = 2_000
const PERIODS = 5
/** The worker threads' heaps and the allocator's arenas keep growing for a while, up to their limits. */
const RSS_GROWTH_MIB_MAX = 48
/** One WAL segment and one engine flush. */
const DISK_GROWTH_MIB_MAX = 48
const TABLE = {
  dimension: 16,
  analyzer: 'standard',
  schema: { round: 'integer' },
  indexes: ['round'],
} as const

/** `youngMib` is this thread's young generation. V8 doubles it at unpredictable times, and no leak can stay in it. */
type Usage = { readonly rssMib: number; readonly youngMib: number; readonly diskMib: number }

const { values } = parseArgs({
  options: {
    updates: { type: 'string', default: '500000' },
    callers: { type: 'string', default: '50' },
    'rows-per-call': { type: 'string', default: '1' },
  },
})
const roundsPerPeriod = Math.ceil(Number(values.updates) / ROWS / PERIODS)
const random = createSimRandom(1)
const words = Array.from({ length: 5_000 }, () => random.next().toString(36).slice(2, 9))
const rows = Array.from({ length: ROWS }, (_, id) => ({
  id,
  round: 0,
  vector: Array.from({ length: TABLE.dimension }, () => random.next()),
  text: `row${id} ${Array.from({ length: 115 }, () => random.pick(words)).join(' ')}`,
}))
const dataDir = mkdtempSync(join(tmpdir(), 'holdfast-updates-'))

/** Leaves out RocksDB's preallocation and the reserve file, which hold no data and have a fixed size. */
function measure(): Usage {
  let bytes = 0
  for (const name of readdirSync(dataDir, { recursive: true, encoding: 'utf8' }))
    if (name !== '.reserve') bytes += statSync(join(dataDir, name), { throwIfNoEntry: false })?.size ?? 0
  const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space') ?? assert.fail()
  return {
    rssMib: process.memoryUsage.rss() / MIB,
    youngMib: young.physical_space_size / MIB,
    diskMib: bytes / MIB,
  }
}

let db = await open({ dataDir })
try {
  const table = await db.tables.create('table', TABLE)
  await table.insert(rows)
  const periods: Usage[] = []
  let round = 0
  const updateAll = async (ids: number[]): Promise<void> => {
    while (ids.length > 0) await table.update(ids.splice(0, Number(values['rows-per-call'])), { round })
  }
  while (periods.length < PERIODS) {
    const samples: Usage[] = []
    while (samples.length < roundsPerPeriod) {
      round += 1
      const ids = rows.map(({ id }) => id)
      await Promise.all(Array.from({ length: Number(values.callers) }, () => updateAll(ids)))
      const [hit] = await table.search(`row${round % ROWS}`, { filter: `round == ${round}` })
      assert.equal(hit?.id, round % ROWS)
      samples.push(measure())
    }
    const median = (name: keyof Usage): number =>
      Math.round(summarize(samples.map((one) => one[name])).median)
    periods.push({ rssMib: median('rssMib'), youngMib: median('youngMib'), diskMib: median('diskMib') })
    console.log(
      `${round * ROWS} updates: median RSS ${median('rssMib')} MiB (young generation ${median('youngMib')}), disk ${median('diskMib')} MiB`,
    )
  }
  await db.close()
  db = await open({ dataDir })
  const reopened = await db.tables.create('table', TABLE)
  assert.deepEqual(
    await reopened.query({ fields: ['round', 'text'], limit: 2 * ROWS }),
    rows.map(({ id, text }) => ({ id, round, text })),
  )
  const [early, late] = [periods[1] as Usage, periods.at(-1) as Usage]
  const growthMib = late.rssMib - late.youngMib - (early.rssMib - early.youngMib)
  assert(growthMib <= RSS_GROWTH_MIB_MAX, 'the resident memory keeps growing')
  assert(late.diskMib - early.diskMib <= DISK_GROWTH_MIB_MAX, 'the data directory keeps growing')
} finally {
  await db.close()
  rmSync(dataDir, { recursive: true, force: true })
}
