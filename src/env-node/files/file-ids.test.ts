import assert from 'node:assert/strict'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { test } from 'node:test'
import { fileIdsOf } from './file-ids.ts'

test('the inode number identifies a directory only without a reliable creation time', async (t) => {
  const stats = { ino: 12n, ctimeNs: 9n, birthtimeNs: 0n }
  t.mock.method(fs, 'stat', async () => stats)
  syncBuiltinESMExports()
  t.after(() => {
    t.mock.restoreAll()
    syncBuiltinESMExports()
  })
  for (const [birthtimeNs, expected] of [
    [0n, ['inode 12']],
    [9n, ['inode 12', 'created 9']],
    [5n, ['created 5']],
  ] as const) {
    stats.birthtimeNs = birthtimeNs
    assert.deepEqual(await fileIdsOf('/data/log'), expected)
  }
})
