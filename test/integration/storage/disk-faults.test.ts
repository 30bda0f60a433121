/** A real process on a failing disk reports the error code, and starts once the fault is removed. */
import assert from 'node:assert/strict'
import { realpathSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { prepareNodeDisk } from '../../faults/nemesis/disk/node-disk-faults.ts'
import { powerLossUnavailable } from '../../faults/nemesis/power-loss/build-shim.ts'
import { ANY_PORTS, startHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const skip = (await powerLossUnavailable()) ?? false

test('startup on a full disk fails with the reason, and succeeds once space is freed', {
  skip,
}, async (t) => {
  const place = join(realpathSync(await temporaryDirectory(t)), 'n1')
  const disk = await prepareNodeDisk(place, { isSmall: false, ignoresFsync: false })
  t.after(() => disk.remove())
  const words = ['start', ...ANY_PORTS, '--data-dir', disk.directory]
  disk.fail({ write: 'ENOSPC' })
  const refused = startHoldfast(t, words, { environment: disk.environment })
  assert.deepEqual(await refused.exited, { code: 1, signal: null })
  assert.match(refused.err(), /^holdfast: can't start: 2002 diskFull: /m)
  assert.ok(disk.affectedCalls > 0)
  disk.fail({})
  const started = startHoldfast(t, words, { environment: disk.environment })
  await started.waitForOutput(/ is serving: /)
})
