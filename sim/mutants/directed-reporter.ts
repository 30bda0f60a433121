/**
 * A `node:test` reporter that prints a directed test's outcome in the format of sim/simulation-main.ts. If no test
 * ran, or one was cancelled or timed out, it prints a message instead, which the trial does not count as a kill.
 */
import type { TestEvent } from 'node:test/reporters'
import type { SimulationOutcome } from '../simulation-main.ts'
import { chainOf } from './verdict.ts'

// oxlint-disable-next-line import/no-default-export -- node:test loads a reporter's default export
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  let passed = 0
  let error: Error | null = null
  for await (const { type, data } of events) {
    if (type === 'test:pass' && data.details.type !== 'suite' && data.skip === undefined) passed += 1
    if (type === 'test:fail') error ??= data.details.error
  }
  if (error === null && passed === 0) yield 'no test has this title\n'
  else if (error !== null && !('failureType' in error && error.failureType === 'testCodeFailure'))
    yield `the test did not finish: ${JSON.stringify(error.message)}\n`
  else {
    const { user, system } = process.cpuUsage()
    const failed = error === null ? null : { seed: 0, chain: chainOf(error.cause) }
    const outcome: SimulationOutcome = { seeds: 0, failed, cpuMs: Math.round((user + system) / 1_000) }
    yield `${JSON.stringify(outcome)}\n`
  }
}
