import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Phase } from './phase.ts'

type Step = { readonly name: 'waiting' | 'done' } | { readonly name: 'running'; readonly attempt: number }

test('a transition that the table lacks fails an assertion and leaves the phase unchanged', () => {
  const phase = new Phase<Step>(
    'a job',
    { waiting: ['running'], running: ['done'], done: [] },
    { name: 'waiting' },
  )
  assert.throws(() => phase.enter({ name: 'done' }), /a job cannot go from waiting to done/)
  assert(phase.is('waiting'))
  phase.enter({ name: 'running', attempt: 1 })
  assert.throws(() => phase.enter({ name: 'running', attempt: 2 }), assert.AssertionError)
  assert.deepEqual(phase.current, { name: 'running', attempt: 1 })
})
