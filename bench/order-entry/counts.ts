/** JavaScript function calls per transaction by thread, from V8's precise coverage. It needs no knowledge of the measured checkout. */

import { countCalls, probeEnvironment, renderTally, type Tally, totalOf } from '../probes/thread-profiles.ts'
import { short, table } from '../reports/markdown.ts'

/** The client is this process. `work` returns its number of transactions, and `top` is the number of functions to list. */
export async function renderCounts(
  heading: string,
  nodePid: number,
  top: number,
  work: () => Promise<number>,
): Promise<string> {
  process.env['BENCH_PROBES'] = probeEnvironment()['BENCH_PROBES']
  await import('../probes/thread-probe.ts')
  let transactions = 0
  const counted = await countCalls([process.pid, nodePid], async () => {
    transactions = await work()
  })
  const calls: Tally = new Map(
    [...counted]
      .filter(([name]) => !name.endsWith('sim/world/random.ts'))
      .map(([name, count]) => [name.replace(/^0-/, 'client:').replace(/^1-/, 'node:'), count]),
  )
  const threads = Map.groupBy(calls, ([name]) => name.split(' ')[0] as string).set('Total', [...calls])
  const rows = [...threads].map(([thread, own]) => [thread, short(totalOf(new Map(own)) / transactions)])
  return `${table([heading, 'Function calls per transaction'], rows)}\n${renderTally(calls, transactions, top)}\n`
}
