/**
 * The resident memory of a node that holds one set of ten million members, and the time of a lookup and of DEL.
 *
 *   node bench/large-set.ts [--members 10000000] [--max-memory SIZE]
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { connectResp, type TestConnection } from '../test/faults/nemesis/resp-connection.ts'
import { numberOption } from '../tools/number-option.ts'
import { printRows, withNode } from './own-node.ts'
import { peakMib, residentMib } from './process-usage.ts'

const BATCH = 1_000
const BATCHES_IN_FLIGHT = 2
const LOOKUPS = 2_000
const PROGRESS_EVERY = 1_000_000

const { values } = parseArgs({
  options: { members: { type: 'string', default: '10000000' }, 'max-memory': { type: 'string' } },
})
const members = numberOption('--members', values.members)
const flags = values['max-memory'] === undefined ? [] : [`--max-memory=${values['max-memory']}`]

function member(number: number): string {
  return `member:${String(number).padStart(9, '0')}`
}

async function fill(connection: TestConnection, pid: number): Promise<void> {
  let next = 0
  const send = async (): Promise<void> => {
    while (next < members) {
      const batch = Array.from({ length: Math.min(BATCH, members - next) }, () => member(next++))
      if (next % PROGRESS_EVERY === 0)
        console.error(`${next} members, peak RSS ${peakMib(pid).toFixed(0)} MiB`)
      assert.equal(await connection.call('SADD', 'set', ...batch), batch.length)
    }
  }
  await Promise.all(Array.from({ length: BATCHES_IN_FLIGHT }, send))
}

async function elapsedMs(run: () => Promise<void>): Promise<number> {
  const startedMs = performance.now()
  await run()
  return performance.now() - startedMs
}

await withNode({ flags }, async ({ redis, pid }) => {
  const connection = await connectResp(redis)
  await fill(connection, pid)
  assert.equal(await connection.call('SCARD', 'set'), members)
  const lookupsMs = await elapsedMs(async () => {
    for (let at = 0; at < LOOKUPS; at++)
      assert.equal(await connection.call('SISMEMBER', 'set', member(Math.floor((at * members) / LOOKUPS))), 1)
  })
  const [resident, peak] = [residentMib([pid]), peakMib(pid)]
  const deleteMs = await elapsedMs(async () => assert.equal(await connection.call('DEL', 'set'), 1))
  connection.close()
  printRows([
    [`RSS with ${members} members of 16 bytes`, '≤ 512 MiB', `${resident.toFixed(0)} MiB`],
    ['peak RSS', '≤ 512 MiB', `${peak.toFixed(0)} MiB`],
    ['SISMEMBER, mean', '', `${(lookupsMs / LOOKUPS).toFixed(2)} ms`],
    ['DEL', '', `${deleteMs.toFixed(1)} ms`],
  ])
})
