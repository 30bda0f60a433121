/**
 * The cost of integrity rules on an embedded node: calls on tables without rules against the previous release, and inserts with a
 * rule against inserts without. Each figure is the ratio of the times of two loads that run one after the other, in one round.
 *
 *   node bench/tables/integrity.ts [--rounds 5] [--seconds 0.4] [--clock elapsed|cpu]
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { checkoutOf, LATEST_RELEASE } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { ratioSpread, table } from '../reports/markdown.ts'
import { summarize } from '../reports/rounds.ts'

/** Microseconds per call, by load. */
type Times = Readonly<Record<string, number>>

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '0.4' },
    clock: { type: 'string', default: 'elapsed' },
  },
})
const previous = checkoutOf(LATEST_RELEASE.name)

function measure(checkout: string, kind: 'plain' | 'rules'): Times {
  const args = [join(import.meta.dirname, 'integrity-calls.ts'), checkout, kind, values.seconds, values.clock]
  return JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8' })) as Times
}

const ratios = new Map<string, number[]>()
const record = (name: string, ratio: number): unknown =>
  ratios.set(name, [...(ratios.get(name) ?? []), ratio])
for (let round = 0; round < numberOption('--rounds', values.rounds); round++) {
  // Alternate the order, so that a drift of the host's speed favours neither release.
  const order = round % 2 === 0 ? [previous, PROJECT_ROOT] : [PROJECT_ROOT, previous]
  const times = new Map(order.map((checkout) => [checkout, measure(checkout, 'plain')]))
  for (const [name, us] of Object.entries(times.get(PROJECT_ROOT) as Times))
    record(`${name} / ${LATEST_RELEASE.name}`, us / (times.get(previous)?.[name] as number))
  const rules = measure(PROJECT_ROOT, 'rules')
  for (const [name, us] of Object.entries(rules))
    if (!name.endsWith(' without')) record(`${name} / without`, us / (rules[`${name} without`] as number))
}
console.log(
  table(
    ['Time per call', 'Ratio'],
    Array.from(ratios, ([name, all]) => [name, ratioSpread(summarize(all))]),
  ),
)
