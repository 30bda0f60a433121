import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryDirectory } from '../../../test/integration/holdfast-process.ts'
import { measureOpenFiles } from '../limits/open-files.ts'
import { createSpillFile, DescriptorCache } from './spill-file.ts'

test('spill files share a bounded number of descriptors, and keep their content when reopened', async (t) => {
  const directory = await temporaryDirectory(t)
  let isOwner = true
  const descriptors = new DescriptorCache(() => assert(isOwner, 'taken over'), 1_024)
  const openCount = (): number => measureOpenFiles()?.count ?? 0
  const countBefore = openCount()
  const files = Array.from({ length: 200 }, (_, at) =>
    createSpillFile(join(directory, String(at)), BigInt64Array.of(100n), descriptors),
  )
  for (const [at, file] of files.entries()) file.write(Uint8Array.of(at, 1, 2), 0)
  for (const file of files) file.truncate(2)
  for (const [at, file] of files.entries()) {
    const found = new Uint8Array(2)
    file.read(found, 0)
    assert.deepEqual([...found], [at, 1])
    assert.throws(() => file.read(found, 1), /ends at 2/)
  }
  assert(openCount() <= countBefore + 32)
  isOwner = false
  assert.throws(() => files[0]?.write(Uint8Array.of(0), 0), /taken over/)
  for (const file of files) file.remove()
  assert.deepEqual(readdirSync(directory), [])
  assert(openCount() <= countBefore)
})
