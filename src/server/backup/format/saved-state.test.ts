/** A backup manifest with a valid checksum and invalid contents is reported as corrupt. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { BACKUP_NAME, backupManifest } from '../../../../test/faults/fuzz/manifest-corpus.ts'
import { decodeManifest, encodeManifest, type GroupBackup } from './manifest.ts'
import { refuseNewerBackup } from './saved-state.ts'

const MANIFEST = backupManifest(createSimRandom(1))
const GROUP = MANIFEST.groups[0] as GroupBackup

function readWith(group: unknown): void {
  const bytes = encodeManifest({ ...MANIFEST, groups: [group as GroupBackup] }, null)
  refuseNewerBackup(decodeManifest(bytes, 'store', `backups/${BACKUP_NAME}`))
}

test('an invalid group makes the backup corrupt', () => {
  readWith(GROUP)
  const changes = [{ group: 2 ** 32 }, { applied: 'AAAA' }, { digest: [GROUP.digest] }, { runs: [null] }]
  for (const group of [null, ...changes.map((change) => ({ ...GROUP, ...change }))])
    assert.throws(() => readWith(group), { name: 'backupDamaged' }, JSON.stringify(group))
})
