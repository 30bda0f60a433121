import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Logger } from '../../env/logger.ts'
import { LogFilter } from './log-filter.ts'

function setUp(t: TestContext): { filter: LogFilter; lines: string[] } {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const lines: string[] = []
  const add = (message: string): void => void lines.push(message)
  const output: Logger = { debug: add, info: add, warning: add, error: add, with: () => output }
  return { filter: new LogFilter(output, 'warning'), lines }
}

test('an override reaches existing child loggers, and expires', (t) => {
  const { filter, lines } = setUp(t)
  const child = filter.logger.with({ group: 1 })
  child.debug('before')
  filter.set({ level: 'debug', durationMs: 1_000 })
  t.mock.timers.tick(999)
  child.debug('during')
  t.mock.timers.tick(1)
  child.info('after')
  assert.deepEqual(lines, ['log level changed', 'during', 'log level restored'])
  assert.deepEqual(filter.state, { level: 'warning', configured: 'warning', remainingMs: null })
})

test('a second override cancels the timer of the first, and expires to the configured level', (t) => {
  const { filter } = setUp(t)
  filter.set({ level: 'info', durationMs: 1_000 })
  filter.set({ level: 'debug', durationMs: 5_000 })
  t.mock.timers.tick(4_999)
  assert.equal(filter.state.level, 'debug')
  t.mock.timers.tick(1)
  assert.equal(filter.level, 'warning')
})

test('an override cannot suppress audit events', (t) => {
  const { filter, lines } = setUp(t)
  filter.set({ level: 'error', durationMs: 1_000 })
  filter.logger.warning('dropped')
  filter.logger.with({}, 'info').info('audit')
  assert.deepEqual(lines, ['log level changed', 'audit'])
})
