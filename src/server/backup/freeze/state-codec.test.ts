import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { MalformedBytes } from '../../../base/byte-reader.ts'
import { decodePages, encodePage } from './state-codec.ts'

const PAGES = [
  [{ key: 'large', value: '\xff'.repeat(300) }],
  [],
  [
    { key: 'deleted', value: null },
    { key: 'empty', value: '' },
  ],
]
const ENCODED = Buffer.concat(PAGES.map(encodePage))

async function* chunksOf(bytes: Buffer, chunkBytes: number): AsyncGenerator<Buffer> {
  for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes)
}

async function decode(bytes: Buffer, chunkBytes: number): Promise<unknown[]> {
  const pages = []
  for await (const page of decodePages(chunksOf(bytes, chunkBytes))) pages.push(page)
  return pages
}

test('pages decode alike at every chunk size', async () => {
  for (let chunkBytes = 1; chunkBytes <= ENCODED.length; chunkBytes++)
    assert.deepEqual(await decode(ENCODED, chunkBytes), PAGES)
})

test('a part that ends within a page is malformed', async () => {
  for (const end of [1, 4, 100, ENCODED.length - 1])
    await assert.rejects(decode(ENCODED.subarray(0, end), 7), MalformedBytes)
})
