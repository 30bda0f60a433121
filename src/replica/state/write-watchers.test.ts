import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Write } from '../../base/machine.ts'
import { WriteWatchers } from './write-watchers.ts'

function writesOf(...keys: readonly string[]): readonly Write[] {
  return keys.map((key) => ({ partition: 0, key, value: '' }))
}

test('each watcher is notified of matching writes, once per command', () => {
  const heard: string[] = []
  const watchers = new WriteWatchers()
  const listen = (name: string, prefix?: string): (() => void) =>
    watchers.add({
      ...(prefix === undefined ? {} : { prefix }),
      onWrites: (writes) => heard.push(`${name} ${writes.length}`),
      onInstalled: () => heard.push(`${name} installed`),
    })
  const take = (): readonly string[] => heard.splice(0)
  listen('all')
  const end = listen('first', 'wwa')
  listen('other', 'wwb')
  const endSame = listen('same', 'wwa')
  watchers.notify(writesOf('x', 'wwa1', 'wwa2'), false, false)
  assert.deepEqual(take(), ['all 3', 'first 3', 'same 3'])
  watchers.notify(writesOf('wwb', 'wwa', 'wwc', 'w'), false, false)
  assert.deepEqual(take(), ['all 4', 'other 4', 'first 4', 'same 4'])
  watchers.notify(writesOf('x'), false, true)
  assert.deepEqual(take(), ['all 1', 'first 1', 'other 1', 'same 1'])
  end()
  watchers.notify(writesOf('wwa'), false, false)
  assert.deepEqual(take(), ['all 1', 'same 1'])
  endSame()
  listen('first again', 'wwa')
  watchers.notify(writesOf('wwa'), false, false)
  assert.deepEqual(take(), ['all 1', 'first again 1'])
  watchers.notifyInstalled()
  assert.deepEqual(take(), ['all installed', 'other installed', 'first again installed'])
})
