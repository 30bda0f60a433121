/** A small table with a vector index and a text index on a real node, and its index files. */
import assert from 'node:assert/strict'
import type { Buffer } from 'node:buffer'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSimRandom } from '../../sim/world/random.ts'
import { connect, type Database } from '../../src/index.ts'
import { readEndpointsJson } from './holdfast-process.ts'

export const NOTE_COUNT = 2_000
const DIMENSION = 512
const HANG_MS = 120_000

function noteOf(id: number): { id: number; text: string; vector: Float32Array } {
  const random = createSimRandom(id)
  return {
    id,
    text: `confidential note${id}`,
    vector: Float32Array.from({ length: DIMENSION }, () => random.next() - 0.5),
  }
}

export async function withNode<Result>(
  directory: string,
  use: (db: Database) => Promise<Result>,
): Promise<Result> {
  const { redis } = await readEndpointsJson(directory)
  const db = await connect(`holdfast://${redis.host}:${redis.port}`)
  try {
    return await use(db)
  } finally {
    await db.close()
  }
}

export async function createNotes(db: Database): Promise<void> {
  const notes = await db.tables.create('notes', {
    dimension: DIMENSION,
    analyzer: 'standard',
    vectorIndex: { M: 16, efConstruction: 32 },
  })
  await notes.insert(Array.from({ length: NOTE_COUNT }, (_, id) => noteOf(id)))
}

export async function checkNotes(db: Database, name = 'notes'): Promise<void> {
  const notes = db.tables.get(name)
  assert.equal(await notes.count(), NOTE_COUNT)
  for (const query of ['note7', noteOf(7).vector]) assert.equal((await notes.search(query))[0]?.id, 7)
}

export function indexPaths(directory: string): string[] {
  return globSync(join(directory, 'indexes', '*.{index,postings}')).sort()
}

export function indexContents(directory: string): Buffer[] {
  return indexPaths(directory).map((path) => readFileSync(path))
}

export async function until(what: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + HANG_MS; !(await isDone()); await sleep(50))
    assert(performance.now() < endMs, `timeout: ${what}`)
}
