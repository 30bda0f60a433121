/** A rollback while the WAL's segments are still growing. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import * as current from '../../../src/index.ts'
import { importFromRelease, RELEASE_0_6 } from '../../../tools/previous-release.ts'

const previous = (await importFromRelease(RELEASE_0_6, 'src/index.ts')) as typeof current
const valueAt = (at: number): string => String(at).padEnd(200_000, 'v')

for (const count of [1, 45])
  test(`0.6.0 reads and continues a WAL with ${count * 200} KB of values`, async (t) => {
    const dataDir = mkdtempSync(join(tmpdir(), 'holdfast-wal-'))
    t.after(() => rmSync(dataDir, { recursive: true }))
    const settings = { 'hold-cluster-version': RELEASE_0_6.clusterVersion }
    const errors: string[] = []
    const onLog = ({ level, message }: current.LogEntry): void => {
      if (level === 'error') errors.push(message)
    }
    let written = 0
    for (const library of [current, previous, current]) {
      await using db = await library.open({ dataDir, settings, onLog })
      for (let at = 0; at < written; at++) assert.equal(await db.keys.get(`k${at}`), valueAt(at))
      for (const end = written + count; written < end; written++)
        await db.keys.set(`k${written}`, valueAt(written))
    }
    assert.deepEqual(errors, [])
  })
