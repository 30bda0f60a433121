import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeGroupId } from '../../base/ids.ts'
import { WriteWatchers } from '../../replica/state/write-watchers.ts'
import { ChangeTracker } from './change-tracker.ts'

function replicaOf(tracker: ChangeTracker) {
  const watchers = new WriteWatchers()
  const store = { watch: watchers.add.bind(watchers) }
  const write = (key: string, clearsData = false): void =>
    watchers.notify([{ partition: 0, key, value: '' }], clearsData, false)
  const unused = (): never => assert.fail('the tracker reads no state')
  const changedKeys = async (during = (): void => {}): Promise<string[] | undefined> => {
    const { changes } = await tracker.freeze(makeGroupId(1), store, async () => {
      during()
      return { encoded: '', digest: '', pages: unused, read: unused, assertSound: unused, close: unused }
    })
    return changes && [...changes.keys]
  }
  return { watchers, write, changedKeys }
}

test('a write during a freeze counts for both intervals, and a failed freeze loses nothing', async () => {
  const { write, changedKeys } = replicaOf(new ChangeTracker(2 ** 20))
  assert.equal(await changedKeys(), undefined)
  write('a')
  await assert.rejects(
    changedKeys(() => assert.fail('no leader')),
    /no leader/,
  )
  assert.deepEqual(await changedKeys(() => write('b')), ['a', 'b'])
  assert.deepEqual(await changedKeys(), ['b'])
})

test('changes are unknown for one interval after too many keys, a flush, a snapshot or a new replica', async () => {
  const tracker = new ChangeTracker(2 ** 20)
  const { watchers, write, changedKeys } = replicaOf(tracker)
  await changedKeys()
  for (const lose of [
    () => write('k'.repeat(2 ** 13)),
    () => write('k', true),
    () => watchers.notifyInstalled(),
  ]) {
    lose()
    assert.equal(await changedKeys(), undefined)
    write('a')
    assert.deepEqual(await changedKeys(), ['a'])
  }
  assert.equal(await replicaOf(tracker).changedKeys(), undefined)
})
