import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import type { RestoreDrillReport } from '../../../src/drills/restore-report.ts'
import { open } from '../../../src/index.ts'
import { runHoldfast, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { CAN_LIMIT_MEMORY, createMemoryCgroup } from '../../support/memory-cgroup.ts'
import { MIB } from './limited-cluster.ts'

const [TABLES, ROWS, DIMENSION, BATCH_ROWS] = [8, 6_000, 3_072, 500]
const LIMIT_BYTES = 512 * MIB

test('a restore drill checks loaded tables that together exceed its memory limit', {
  skip: !CAN_LIMIT_MEMORY,
}, async (t) => {
  assert.ok(TABLES * ROWS * DIMENSION * 4 > LIMIT_BYTES)
  const root = await temporaryDirectory(t)
  const db = await open({ dataDir: join(root, 'data') })
  const names = Array.from({ length: TABLES }, (_, at) => `table_${at}`)
  for (const name of names) {
    const table = await db.tables.create(name, { dimension: DIMENSION })
    // A released table builds no index, which would take most of the test's time.
    await table.release()
    for (let first = 0; first < ROWS; first += BATCH_ROWS)
      await table.insert(
        Array.from({ length: BATCH_ROWS }, (_, at) => ({
          id: first + at,
          vector: new Float32Array(DIMENSION).map((_zero, axis) => ((first + at + 1) * (axis + 1)) % 8_191),
        })),
        { onConflict: 'replace' },
      )
  }
  for (const name of names) await db.tables.get(name).load()
  await db.backup({ to: join(root, 'store') })
  await db.close()

  const cgroup = createMemoryCgroup(LIMIT_BYTES)
  const words = ['drill', 'restore', '--from', join(root, 'store'), '--scratch-dir', root, '--json']
  const { code, out, err } = await runHoldfast(t, words, { launcher: cgroup.launcher })
  const oomKills = cgroup.oomKills()
  cgroup.remove()
  assert.deepEqual([code, oomKills], [0, 0], out + err)
  assert.deepEqual(
    (JSON.parse(out) as RestoreDrillReport).tables.map(({ rows, searches }) => [rows, searches]),
    names.map(() => [ROWS, [{ field: 'vector', hits: 10 }]]),
  )
})
