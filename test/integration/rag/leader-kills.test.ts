/** The example application on three nodes whose leader is killed, with a cheap stand-in for its models. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { splitChunks } from '../../../examples/rag/chunks.ts'
import { KnowledgeBase } from '../../../examples/rag/knowledge-base.ts'
import { CHUNKS } from '../../../examples/rag/schema.ts'
import { connect, type Database } from '../../../src/index.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'

const PROCEDURES = join(import.meta.dirname, '../../../examples/rag/procedures.ts')
const OWNER = 'sales'
const KILLS = 5
const DOCUMENTS = ['a', 'b', 'c', 'd']
/** The number of application instances. Each has a connection, two writers and a worker. */
const APPLICATIONS = 2
const VERSIONS_PER_KILL = 20
const JOBS_AHEAD = 5

/** The text of each acknowledged version, by its ID. */
type Texts = Map<string, string>

async function embed(text: string): Promise<Float32Array> {
  const bytes = createHash('shake256', { outputLength: CHUNKS.dimension }).update(text).digest()
  return Float32Array.from(bytes, (byte) => byte - 127.5)
}

const MODELS = { embed, score: async () => 0 }

async function pendingJobs({ jobs }: KnowledgeBase): Promise<number> {
  const { waiting, delayed, active } = await jobs.stats()
  return waiting + delayed + active
}

function textOf(serial: number): string {
  return Array.from({ length: 1 + (serial % 5) }, (_, at) => `## Part ${at}\n\nText ${serial}`).join('\n')
}

test('the rows and jobs of every document stay consistent through five leader kills', async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: [`--procedures=${PROCEDURES}`] })
  t.after(() => cluster.destroy())
  const url = `holdfast://${cluster.endpoints.map(({ host, port }) => `${host}:${port}`).join()}`
  const handles = await Promise.all(Array.from({ length: APPLICATIONS }, () => connect(url)))
  t.after(() => Promise.all(handles.map((db) => db.close())))
  const texts: Texts = new Map()
  let [serial, isWriting, hasWritten] = [0, true, false]
  const write = async (base: KnowledgeBase): Promise<void> => {
    while (isWriting) {
      // Writers often pick the same document, so their uploads replace each other.
      const [document, text] = [DOCUMENTS[(++serial >> 1) % DOCUMENTS.length] as string, textOf(serial)]
      texts.set(await base.upload(OWNER, document, text), text)
      // Lets the workers keep up.
      while (isWriting && (await pendingJobs(base)) > JOBS_AHEAD) await sleep(10)
    }
  }
  const work = async (base: KnowledgeBase): Promise<void> => {
    const worker = base.startWorker()
    for (let isDone = false; !isDone; await sleep(10)) isDone = hasWritten && (await pendingJobs(base)) === 0
    await worker.stop()
  }
  const bases = await Promise.all(handles.map((db) => KnowledgeBase.create(db, MODELS)))
  const writing = Promise.all([...bases, ...bases].map(write)).finally(() => {
    hasWritten = true
  })
  const running = Promise.all([writing, ...bases.map(work)])
  const progress = async (): Promise<void> => {
    for (const end = texts.size + VERSIONS_PER_KILL; texts.size < end;)
      await Promise.race([running, sleep(10)])
  }
  const killLeaders = async (): Promise<void> => {
    for (let kills = 0; kills < KILLS; kills++) {
      await progress()
      const leader = await cluster.leader()
      await leader.kill()
      await progress()
      await leader.start()
      await cluster.untilSettled()
    }
  }
  await Promise.all([running, killLeaders().finally(() => (isWriting = false))])

  t.diagnostic(`${texts.size} versions`)
  for (const { host, port } of cluster.endpoints) {
    const db = await connect(`holdfast://${host}:${port}`)
    handles.push(db)
    await verify(db, texts)
  }
})

async function verify(db: Database, texts: Texts): Promise<void> {
  const base = new KnowledgeBase(db, MODELS)
  const documents = await base.list(OWNER)
  assert.deepEqual(
    documents.map(({ name }) => name),
    DOCUMENTS,
  )
  for (const { id, name, status, chunks, embedded } of documents) {
    const text = texts.get(id) ?? assert.fail(`version ${id} was not acknowledged`)
    const rows = await db.tables
      .get('rag_chunks', CHUNKS)
      .query({ where: { name }, fields: ['text', 'vector'] })
    const expected = splitChunks(text).map(async (chunk, at) => ({
      id: `${id}#${at}`,
      owner: OWNER,
      text: chunk,
      vector: [...(await embed(chunk))],
    }))
    assert.deepEqual(rows, await Promise.all(expected))
    assert.deepEqual(
      [await base.original(OWNER, name), status, chunks, embedded],
      [text, 'ready', rows.length, rows.length],
    )
  }
  const jobs = [...texts.values()].reduce((sum, text) => sum + splitChunks(text).length + 1, 0)
  const { completed, failed } = await base.jobs.stats()
  assert.deepEqual([completed, failed, await pendingJobs(base)], [jobs, 0, 0], 'each version has one batch')
}
