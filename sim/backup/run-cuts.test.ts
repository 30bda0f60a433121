import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runCuts } from './run-cuts.ts'

test('backups, snapshots, restore points and points in time are consistent cuts', async () => {
  const runs = [await runCuts(1), await runCuts(2), await runCuts(3)]
  for (const kind of ['backups', 'snapshots', 'points', 'times'] as const)
    assert(
      runs.some((counts) => counts[kind] > 0),
      `no ${kind} were checked`,
    )
})
