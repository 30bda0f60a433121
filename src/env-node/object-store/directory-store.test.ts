import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { execFile } from 'node:child_process'
import { mkdir, mkdtemp, open, readdir, rm, truncate, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { describeObjectStore, named } from '../../../test/support/conformance/object-store-suite.ts'
import { OBJECT_BYTES_MAX } from '../../env/object-store.ts'
import { createDirectoryStore, INCOMING_FOLDER } from './directory-store.ts'

async function makeDirectory(): Promise<{ directory: string; dispose: () => Promise<void> }> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-objects-'))
  return { directory, dispose: () => rm(directory, { recursive: true, force: true }) }
}

describeObjectStore('folder', async () => {
  const { directory, dispose } = await makeDirectory()
  const store = createDirectoryStore(directory)
  const other = createDirectoryStore(directory)
  return {
    store,
    other,
    dispose: async () => {
      await Promise.all([store.close(), other.close()])
      await dispose()
    },
  }
})

async function withFolder(run: (directory: string) => Promise<void>): Promise<void> {
  const { directory, dispose } = await makeDirectory()
  try {
    await run(directory)
  } finally {
    await dispose()
  }
}

/** A child process that increments a shared counter with conditional writes. */
const COUNT = `
  const [, module, directory, times] = process.argv
  const { createDirectoryStore } = await import(module)
  const store = createDirectoryStore(directory)
  let lost = 0
  for (let done = 0; done < Number(times); ) {
    const { version } = await store.head('count')
    const count = Number(await store.get('count'))
    try {
      // The version was read before the count, so a write based on a stale count always fails its condition.
      await store.put('count', Buffer.from(String(count + 1)), { kind: 'ifVersion', version })
      done++
    } catch (error) {
      if (error.name !== 'objectChanged') throw error
      lost++
    }
  }
  await store.close()
  console.log(lost)
`

describe('a directory as an object store', () => {
  test('concurrent processes that write conditionally on the version lose no update', () =>
    withFolder(async (directory) => {
      const store = createDirectoryStore(directory)
      await store.put('count', Buffer.from('0'))
      const module = new URL('./directory-store.ts', import.meta.url).href
      const runs = Array.from({ length: 3 }, () =>
        promisify(execFile)(process.execPath, [
          '--input-type=module',
          '--eval',
          COUNT,
          module,
          directory,
          '25',
        ]),
      )
      await Promise.all(runs)
      assert.equal((await store.get('count')).toString(), '75')
      await store.close()
    }))

  test('an object is replaced although a reader has it open, which on Windows delays the write', () =>
    withFolder(async (directory) => {
      const store = createDirectoryStore(directory)
      await store.put('name', Buffer.from('old'))
      const reader = await open(join(directory, 'name'))
      const replacing = store.put('name', Buffer.from('new'))
      await Promise.race([Promise.allSettled([replacing]), delay(200)])
      await reader.close()
      await replacing
      assert.equal((await store.get('name')).toString(), 'new')
      await store.close()
    }))

  test('a missing directory is not created, since it may be an unmounted disk', () =>
    withFolder(async (directory) => {
      const store = createDirectoryStore(join(directory, 'unmounted'))
      await assert.rejects(store.put('a', Buffer.from('a')), named('bucketMissing'))
      await assert.rejects(store.get('a'), named('bucketMissing'))
      await assert.rejects(store.head('a/b'), named('bucketMissing'))
      await assert.rejects(store.list(''), named('bucketMissing'))
      await assert.rejects(store.delete(['a']), named('bucketMissing'))
      assert.deepEqual(await readdir(directory), [])
      await mkdir(join(directory, 'unmounted'))
      await store.put('a', Buffer.from('a'))
      await store.close()
    }))

  test('the temporary file of a crashed writer is removed after a day, and not sooner', () =>
    withFolder(async (directory) => {
      const incoming = join(directory, INCOMING_FOLDER)
      await mkdir(incoming)
      for (const name of ['old', 'young']) await writeFile(join(incoming, name), 'part')
      const longAgo = Date.now() / 1_000 - 90_000
      await utimes(join(incoming, 'old'), longAgo, longAgo)
      const store = createDirectoryStore(directory)
      await store.put('a', Buffer.from('a'))
      await store.put('a', Buffer.from('b'))
      assert.deepEqual((await readdir(incoming)).sort(), ['lock', 'young'])
      await store.close()
    }))

  test('a file too large for one read is rejected, but can be read in ranges', () =>
    withFolder(async (directory) => {
      await writeFile(join(directory, 'a'), 'start')
      await truncate(join(directory, 'a'), OBJECT_BYTES_MAX + 1)
      const store = createDirectoryStore(directory)
      await assert.rejects(store.get('a'), named('valueOutOfRange'))
      assert.equal((await store.get('a', { offset: 0, length: 5 })).toString(), 'start')
      await store.close()
    }))

  test('an object and a directory cannot have the same name', () =>
    withFolder(async (directory) => {
      const store = createDirectoryStore(directory)
      await store.put('a/b', Buffer.from('x'))
      await assert.rejects(store.put('a', Buffer.from('x')), named('fileConflict'))
      await assert.rejects(store.put('a', Buffer.from('x'), { kind: 'ifAbsent' }), named('fileConflict'))
      await assert.rejects(store.put('a/b/c', Buffer.from('x')), named('fileConflict'))
      assert.equal(await store.head('a'), null)
      await assert.rejects(store.get('a'), named('objectMissing'))
      await store.close()
    }))

  test('files with invalid object names are not listed', () =>
    withFolder(async (directory) => {
      await writeFile(join(directory, 'a foreign file'), '')
      const store = createDirectoryStore(directory)
      await store.put('a', Buffer.from('a'))
      assert.deepEqual(
        (await store.list('')).map(({ name }) => name),
        ['a'],
      )
      await store.close()
    }))
})
