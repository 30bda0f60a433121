import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ObjectInfo } from '../../env/object-store.ts'
import { uploadParts } from './upload-parts.ts'

const MEBIBYTE = 1024 * 1024
const INFO: ObjectInfo = { name: 'a', sizeBytes: 0, version: '1', modifiedMs: 0 }

/** Runs an upload and returns the service calls in order. */
async function upload(
  mebibytes: number,
  putPart: (number: number, bytes: Buffer) => Promise<void>,
  leavesParts = false,
): Promise<{ readonly calls: readonly string[]; readonly error: unknown }> {
  const calls: string[] = []
  async function* source(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < mebibytes; at++) {
      yield Buffer.alloc(MEBIBYTE, at)
      await sleep(1)
    }
  }
  const note = async <Result>(what: string, result: Result): Promise<Result> => {
    calls.push(what)
    return result
  }
  try {
    await uploadParts(source(), new AbortController().signal, {
      putWhole: (bytes) => note(`whole ${bytes.length / MEBIBYTE}`, INFO),
      begin: () => note('begin', { leavesParts }),
      putPart: (_upload, number, bytes) => putPart(number, bytes),
      finish: () => note('finish', INFO),
      abandon: () => note('abandon', undefined),
    })
    return { calls, error: null }
  } catch (error) {
    return { calls, error }
  }
}

test('data that fits in one part is a single write, and larger data is split without an empty last part', async () => {
  const sent = new Map<number, number>()
  const putPart = async (number: number, bytes: Buffer): Promise<void> =>
    void sent.set(number, bytes.length / MEBIBYTE)
  assert.deepEqual((await upload(0, putPart)).calls, ['whole 0'])
  assert.deepEqual((await upload(8, putPart)).calls, ['whole 8'])
  assert.deepEqual((await upload(9, putPart)).calls, ['begin', 'finish'])
  assert.deepEqual(
    [...sent],
    [
      [1, 8],
      [2, 1],
    ],
  )
  assert.deepEqual((await upload(16, putPart, true)).calls, ['begin', 'finish', 'abandon'])
  assert.deepEqual(
    [...sent],
    [
      [1, 8],
      [2, 8],
    ],
  )
})

test('a failed part fails the upload, even while other parts succeed and the source is slow', async () => {
  for (const bad of [1, 2, 3]) {
    const { calls, error } = await upload(20, async (number) => {
      if (number === bad) throw new Error(`part ${bad}`)
    })
    assert.deepEqual([calls, String(error)], [['begin', 'abandon'], `Error: part ${bad}`])
  }
})

test('the number of parts in flight is limited', { timeout: 60_000 }, async () => {
  let inFlight = 0
  let most = 0
  const overlap = Promise.withResolvers<void>()
  await upload(100, async () => {
    most = Math.max(most, ++inFlight)
    if (inFlight >= 2) overlap.resolve()
    await overlap.promise
    await sleep(30)
    inFlight--
  })
  assert(most >= 2 && most <= 4, `${most} at once`)
})
