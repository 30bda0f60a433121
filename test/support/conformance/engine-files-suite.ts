/** The part of the engines' conformance suite that copies an engine as files. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Engine, EngineStore } from '../../../src/env/engine.ts'
import type { EngineCheckpoint, EngineFiles, IncomingEngine } from '../../../src/env/engine-files.ts'

type WithEngine = (run: (engine: Engine, store: EngineStore) => Promise<void>) => Promise<void>
type Rig = {
  readonly engine: Engine
  readonly store: EngineStore
  readonly files: EngineFiles
  readonly checkpoint: EngineCheckpoint
  readonly incoming: IncomingEngine
}

/** Fewer tables than start a compaction. */
const FLUSHES = 3
const RECORDS = Array.from({ length: 300 }, (_, at) => ({
  key: `k${1_000 + at}`,
  value: `${at}`.padEnd(1_000, 'v'),
}))

/** Appends the checkpoint's bytes up to `endOffset`, in chunks that straddle the files. */
export async function copyBytes(
  checkpoint: EngineCheckpoint,
  incoming: IncomingEngine,
  endOffset = checkpoint.totalBytes,
): Promise<void> {
  while (incoming.doneBytes < endOffset) {
    const bytes = Math.min(77_777, endOffset - incoming.doneBytes)
    await incoming.append(await checkpoint.read(incoming.doneBytes, bytes))
  }
}

async function readCopy(store: EngineStore): Promise<typeof RECORDS> {
  const copy = await store.open('copy')
  try {
    assert.deepEqual(await copy.verify(), [])
    return [...(await copy.range({ from: 'k', to: 'l', limit: 1_000 }))]
  } finally {
    await copy.close()
  }
}

/** Runs a test with a checkpoint of `RECORDS`, and an engine `copy` that has received none of it yet. */
function withCopy(withEngine: WithEngine, run: (rig: Rig) => Promise<void>): Promise<void> {
  return withEngine(async (engine, store) => {
    const files = store.files ?? assert.fail('the store cannot copy files')
    for (let flush = 0; flush < FLUSHES; flush++) {
      if (flush > 0) await engine.persist()
      const records = RECORDS.filter((_, at) => at % FLUSHES === flush)
      await engine.write(records.map((record) => ({ kind: 'put', ...record })))
    }
    const checkpoint = await files.checkpoint('group-1', 'k1002')
    const incoming = await files.receive('copy', checkpoint.listing, 'label \xff')
    await run({ engine, store, files, checkpoint, incoming }).finally(() => checkpoint.close())
  })
}

export function fileCopyTests(withEngine: WithEngine): void {
  it('copies the writes before a checkpoint, and none after it', () =>
    withCopy(withEngine, async ({ engine, store, checkpoint, incoming }) => {
      await engine.write([{ kind: 'deleteRange', from: 'k', to: 'l' }])
      await engine.persist()
      assert.equal(checkpoint.value, RECORDS[2]?.value)
      assert.equal((await checkpoint.read(checkpoint.totalBytes - 1, 10)).length, 1)
      await copyBytes(checkpoint, incoming)
      assert.equal(await incoming.finish(), true)
      assert.deepEqual(await readCopy(store), RECORDS)
    }))

  it('resumes an unfinished copy, and no other engine', () =>
    withCopy(withEngine, async ({ store, files, checkpoint, incoming }) => {
      await copyBytes(checkpoint, incoming, Math.floor(0.8 * checkpoint.totalBytes))
      await incoming.close()
      assert.deepEqual(await store.list(), ['copy', 'group-1'])
      const resumed = (await files.resume('copy')) ?? assert.fail('the copy is lost')
      assert.deepEqual([resumed.label, resumed.totalBytes], ['label \xff', checkpoint.totalBytes])
      assert(resumed.doneBytes > checkpoint.totalBytes / 2)
      await copyBytes(checkpoint, resumed)
      assert.equal(await resumed.finish(), true)
      assert.deepEqual([await files.resume('copy'), await files.resume('missing')], [null, null])
      assert.deepEqual(await readCopy(store), RECORDS)
    }))

  it('opens the complete files of an interrupted copy', () =>
    withCopy(withEngine, async ({ store, checkpoint, incoming }) => {
      await copyBytes(checkpoint, incoming, Math.floor(0.8 * checkpoint.totalBytes))
      assert.equal(await incoming.finish(), false)
      const found = await readCopy(store)
      assert(found.length > RECORDS.length / 2 && found.length < RECORDS.length)
      const keys = new Set(found.map(({ key }) => key))
      assert.deepEqual(
        found,
        RECORDS.filter(({ key }) => keys.has(key)),
      )
    }))

  it('rejects a changed byte, and never completes that copy', () =>
    withCopy(withEngine, async ({ store, checkpoint, incoming }) => {
      await incoming.append((await checkpoint.read(0, 1)).map((byte) => ~byte))
      await assert.rejects(copyBytes(checkpoint, incoming), { kind: 'corruption' })
      await assert.rejects(incoming.append(new Uint8Array(1)), { kind: 'corruption' })
      assert.equal(await incoming.finish(), false)
      assert.deepEqual(await readCopy(store), [])
    }))

  it('destroys an unfinished copy, and refuses a malformed listing or a closed source', () =>
    withCopy(withEngine, async ({ store, files, incoming }) => {
      await incoming.close()
      await store.destroy('copy')
      assert.deepEqual(await store.list(), ['group-1'])
      await assert.rejects(files.receive('copy', '{', ''), { kind: 'corruption' })
      await assert.rejects(files.checkpoint('missing', 'k'), { kind: 'closed' })
    }))
}
