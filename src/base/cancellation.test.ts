import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { test } from 'node:test'
import { onAbort } from './cancellation.ts'

test('the calls of one signal share a listener, which the last of them removes', () => {
  const controller = new AbortController()
  const countListeners = (): number => getEventListeners(controller.signal, 'abort').length
  const called: number[] = []
  const listen = (number: number): (() => void) => onAbort(controller.signal, () => called.push(number))
  listen(0)()
  assert.equal(countListeners(), 0)
  const stops = [1, 2, 3].map(listen)
  assert.equal(countListeners(), 1)
  stops.shift()?.()
  controller.abort()
  assert.deepEqual(called, [2, 3])
  for (const stop of stops) stop()
  assert.equal(countListeners(), 0)
})
