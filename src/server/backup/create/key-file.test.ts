/** An incremental backup extends the key files of each release (test/compatibility/fixtures/key-files-1). */
import assert from 'node:assert/strict'
import type { Buffer } from 'node:buffer'
import { readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { createSimDisk } from '../../../../sim/disk/disk.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { StateHash } from '../../../base/hash64.ts'
import type { RunWriter } from '../objects/run-writer.ts'
import { KeyFileReader, KeyFileUnusable, KeyFileWriter } from './key-file.ts'
import { writeChanges } from './write-changes.ts'
import { type GroupParts, writeGroup } from './write-group.ts'

type State = Readonly<Record<string, string>>
type Write = (parts: GroupParts, before: KeyFileReader, state: State) => Promise<number>

/** The records that both fixtures list. Values above 256 bytes have the longer fingerprint. */
const STATE: State = { a: 'short', b: 'b'.repeat(256), c: 'c'.repeat(257), d: 'd'.repeat(1_000) }
const CHANGED: State = { ...STATE, d: 'e'.repeat(1_000) }

const scan: Write = (parts) => writeGroup(parts)
const trackChanges: Write = (parts, before, state) =>
  writeChanges(parts, before, Readable.from([[{ key: 'd', value: state['d'] ?? null }]]))

function fixture(name: string): Buffer {
  return readFileSync(new URL(`../../../../test/compatibility/fixtures/key-files-1/${name}`, import.meta.url))
}

function digestOf(state: State): string {
  const hash = new StateHash()
  for (const [key, value] of Object.entries(state)) hash.add(0, key, value)
  return hash.digest()
}

/** Returns the keys that an incremental backup of `state` stores, and the key file that it saves. */
async function backUp(
  keyFile: Buffer,
  state: State,
  write: Write,
): Promise<{ stored: string[]; keyFile: Buffer }> {
  const simulated = createSimDisk({ random: createSimRandom(1) })
  simulated.putFile('before', keyFile)
  const disk = simulated.disk()
  const entries = Object.keys(STATE).length
  const before = await KeyFileReader.open(disk, { path: 'before', entries, sizeBytes: keyFile.length })
  const keys = new KeyFileWriter(disk, 'after')
  const stored: string[] = []
  const run: Pick<RunWriter, 'add'> = {
    add: (key) => {
      stored.push(key)
      return false
    },
  }
  async function* pages(): AsyncGenerator<{ key: string; value: string }[]> {
    yield Object.entries(state).map(([key, value]) => ({ key, value }))
  }
  const source = { group: 1, applied: '', digest: digestOf(state), partitionOf: () => 0, pages }
  await write({ source, run: run as RunWriter, before, keys, yieldLoop: async () => {} }, before, state)
  const { sizeBytes } = (await keys.finish()) ?? assert.fail()
  return { stored, keyFile: await (await disk.open('after', 'read')).read(0, sizeBytes) }
}

for (const name of ['8-bytes', '16-bytes'])
  test(`a scan against the key file ${name} stores only the changed records, and saves the longer fingerprints`, async () => {
    assert.deepEqual(await backUp(fixture(name), STATE, scan), { stored: [], keyFile: fixture('16-bytes') })
    assert.deepEqual((await backUp(fixture(name), CHANGED, scan)).stored, ['d'])
  })

test('tracked changes need the longer fingerprints, and reject a key file without them', async () => {
  assert.deepEqual((await backUp(fixture('16-bytes'), CHANGED, trackChanges)).stored, ['d'])
  await assert.rejects(backUp(fixture('8-bytes'), CHANGED, trackChanges), KeyFileUnusable)
})
