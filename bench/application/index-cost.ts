/**
 * The cost of three scalar indexes: insert time and restart time with and without them. Each measurement ends when the
 * collection has answered a query on every indexed field.
 *
 *   node bench/application/index-cost.ts [--rows 100000] [--rounds 3]
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { connect } from '../../src/index.ts'
import { numberOption } from '../../tools/number-option.ts'
import { spread } from '../reports/markdown.ts'
import { summarize } from '../reports/rounds.ts'
import { printRows, withNode } from '../stores/own-node.ts'
import { writeConcurrently } from '../vectors/store.ts'
import { CHUNKS } from './holdfast-client.ts'
import { type Row, Rows } from './workload.ts'

type Times = { readonly insertMs: number; readonly restartMs: number }

const { values } = parseArgs({
  options: { rows: { type: 'string', default: '100000' }, rounds: { type: 'string', default: '3' } },
})
const batches = [...new Rows(numberOption('--rows', values.rows)).batches()]

function* allBatches(): Generator<Row[]> {
  yield* batches
}

function measure(indexes: readonly ('tenant' | 'doc' | 'created')[]): Promise<Times> {
  return withNode({}, async (node) => {
    const use = async (inserts: boolean): Promise<void> => {
      const db = await connect(`holdfast://${node.redis.host}:${node.redis.port}`)
      const chunks = await db.collections.create('chunks', { ...CHUNKS, indexes })
      if (inserts) await writeConcurrently(allBatches(), (rows) => chunks.insert(rows))
      for (const filter of ['tenant == "tenant0"', 'doc == 0', 'created == 0'])
        assert((await chunks.count({ filter })) > 0)
      await db.close()
    }
    const startMs = performance.now()
    await use(true)
    const insertMs = performance.now() - startMs
    await node.terminate()
    const stoppedMs = performance.now()
    await node.start()
    await use(false)
    return { insertMs, restartMs: performance.now() - stoppedMs }
  })
}

const pairs: (readonly [Times, Times])[] = []
for (let round = 1; round <= numberOption('--rounds', values.rounds); round++) {
  console.error(`round ${round}`)
  const early = round % 2 === 0 ? await measure([]) : null
  pairs.push([await measure(['tenant', 'doc', 'created']), early ?? (await measure([]))])
}
const ratio = (time: keyof Times): string =>
  spread(summarize(pairs.map(([indexed, plain]) => indexed[time] / plain[time])), 2)
printRows([
  ['insert time, three indexes ÷ none', '≤ 1.15', ratio('insertMs')],
  ['restart time, three indexes ÷ none', '≤ 1.15', ratio('restartMs')],
])
