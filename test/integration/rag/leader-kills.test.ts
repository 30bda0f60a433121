/** The example application on three nodes whose leader is killed, with a cheap stand-in for its models. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  CHUNKS,
  FINISHED_JOBS,
  JOBS,
  KnowledgeBase,
  type Links,
  linksKey,
  type Metadata,
  metadataKey,
  splitChunks,
} from '../../../examples/rag/knowledge-base.ts'
import { connect, type Database } from '../../../src/index.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'

const KILLS = 5
const DOCUMENTS = ['a', 'b', 'c', 'd']
/** The number of application instances. Each has a connection, two writers and a worker. */
const APPLICATIONS = 2
const VERSIONS_PER_KILL = 20

/** The text of each acknowledged version, by `document version`. */
type Texts = Map<string, string>

async function embed(text: string): Promise<Float32Array> {
  const bytes = createHash('shake256', { outputLength: CHUNKS.dimension }).update(text).digest()
  return Float32Array.from(bytes, (byte) => byte - 127.5)
}

function textOf(serial: number): string {
  return Array.from({ length: 1 + (serial % 5) }, (_, at) => `## Part ${at}\n\nText ${serial}`).join('\n')
}

test('the key, rows and jobs of every document stay consistent through five leader kills', async (t) => {
  const cluster = await startCluster({ nodes: 3 })
  t.after(() => cluster.destroy())
  const url = `holdfast://${cluster.endpoints.map(({ host, port }) => `${host}:${port}`).join()}`
  const handles = await Promise.all(Array.from({ length: APPLICATIONS }, () => connect(url)))
  t.after(() => Promise.all(handles.map((db) => db.close())))
  const texts: Texts = new Map()
  const jobs: string[] = []
  let [serial, isWriting, hasWritten] = [0, true, false]
  const write = async (base: KnowledgeBase): Promise<void> => {
    while (isWriting) {
      // Writers often pick the same document, so some commits conflict.
      const [document, text] = [DOCUMENTS[(++serial >> 1) % DOCUMENTS.length] as string, textOf(serial)]
      const name = `${document} ${await base.ingest(document, text)}`
      assert(!texts.has(name) && !name.endsWith('null'), `${name} was committed twice`)
      texts.set(name, text)
      // Lets the workers keep up.
      while (isWriting && texts.size - jobs.length > VERSIONS_PER_KILL) await sleep(10)
    }
  }
  const work = async (base: KnowledgeBase): Promise<void> => {
    const worker = base.startWorker((job) => jobs.push(`${job.document} ${job.version}`))
    for (let isDone = false; !isDone; await sleep(10)) isDone = hasWritten && (await base.pendingJobs()) === 0
    await worker.stop()
  }
  const bases = await Promise.all(
    handles.map((db) => KnowledgeBase.create(db, { embed, score: async () => 0 })),
  )
  const writing = Promise.all([...bases, ...bases].map(write)).finally(() => {
    hasWritten = true
  })
  const running = Promise.all([writing, ...bases.map(work)])
  const progress = async (): Promise<void> => {
    for (const end = texts.size + VERSIONS_PER_KILL; texts.size < end; )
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

  t.diagnostic(`${texts.size} versions and ${jobs.length} jobs`)
  assert.deepEqual(jobs.toSorted(), [...texts.keys()].toSorted(), 'each version has one job')
  for (const { host, port } of cluster.endpoints) {
    const db = await connect(`holdfast://${host}:${port}`)
    handles.push(db)
    await verify(db, texts)
  }
})

async function verify({ keys, collections, queues }: Database, texts: Texts): Promise<void> {
  let versions = 0
  for (const document of DOCUMENTS) {
    const { version, digest, chunks } = (await keys.getJson<Metadata>(metadataKey(document))) ?? assert.fail()
    const text = texts.get(`${document} ${version}`) ?? assert.fail(`version ${version} was not acknowledged`)
    const filter = { filter: 'document == {document}', values: { document } }
    const rows = await collections.get('chunks', CHUNKS).query({ ...filter, fields: ['version', 'text'] })
    assert.deepEqual(
      rows,
      splitChunks(text).map((chunk, at) => ({ id: `${document}#${at}`, version, text: chunk })),
    )
    assert.deepEqual([digest, chunks], [createHash('sha256').update(text).digest('hex'), rows.length])
    assert.equal((await keys.getJson<Links>(linksKey(document)))?.version, version)
    versions += version
  }
  const { completed, waiting, delayed, active, failed } = await queues.get(JOBS).stats()
  assert.deepEqual(
    [versions, completed, Number(await keys.get(FINISHED_JOBS)), waiting + delayed + active + failed],
    [texts.size, texts.size, texts.size, 0],
  )
}
