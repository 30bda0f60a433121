/** The commands of docs/operations/scaling.md#pinned-key-slots, on a directory that `open()` wrote. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect, type Database, open } from '../../../src/index.ts'
import { startCliNode } from '../cli-node.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const commit = (db: Database) =>
  db
    .atomic()
    .upsertRows('rows', [{ id: 1 }])
    .set('a', 1)
    .commit()

test('a server inherits the pin, and a rollback or a rebuild repairs a forced split', async (t) => {
  const dataDir = await temporaryDirectory(t)
  const embedded = await open({ dataDir })
  await embedded.tables.create('rows', {})
  await commit(embedded)
  await embedded.close()
  await startNodeProcess(t, dataDir)
  const db = await connect(`holdfast://127.0.0.1:${(await readEndpointsJson(dataDir)).redis.port}`)
  t.after(() => db.close())
  const cluster = async (line: string, expected = 0): Promise<string> => {
    const { code, out, err } = await runHoldfast(t, ['cluster', ...line.split(' '), '--data-dir', dataDir])
    assert.equal(code, expected, err)
    return out + err
  }
  assert.doesNotMatch(await cluster('add-group --wait'), /CROSSSLOT/)
  assert.match(await cluster('rebalance --wait'), /the table rows and the key a in one call\nnothing to move/)
  const [, split] = /configuration (\d+)/.exec(await cluster('move 15495 2 --force --wait')) ?? []
  await assert.rejects(commit(db), { code: 'crossGroup' })
  await cluster('rollback 1 --wait')
  await commit(db)
  assert.match(await cluster(`rollback ${split}`, 1), /add --force/)
  await cluster(`rollback ${split} --force --wait`)
  await assert.rejects(commit(db), { code: 'crossGroup' })
  await db.tables.rebuild('rows', { hashTag: 'a' })
  await commit(db)
  assert.match(await cluster('unpin'), /unpinned/)
})

test('rebalance --buckets keeps unpinned key slots together, and a plain rebalance warns', async (t) => {
  const { db, run } = await startCliNode(t)
  const cluster = async (line: string): Promise<string> => {
    const { code, out, err } = await run(['cluster', ...line.split(' '), '--wait'])
    assert.equal(code, 0, err)
    return err + out
  }
  await db.tables.create('rows', {})
  await db.tables.create('events', { shardBy: 'id' })
  await cluster('add-group')
  assert.match(await cluster('rebalance --buckets'), / 0-16383 +0-7\n +2 .* 8-15$/m)
  assert.match(await cluster('rebalance --buckets --force'), /^configuration.*buckets are already balanced/s)
  for (const queue of 'abcdefgh')
    await db
      .atomic()
      .upsertRows('rows', [{ id: 1 }])
      .enqueue(queue, 1)
      .commit()
  assert.match(await cluster('rebalance --force'), /warning: this moves key slots, which separates/)
})
