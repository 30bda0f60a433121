/** After `dropField`, no file of any node holds the field's values (docs/guide/schema-changes.md). The tests search every byte. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { randomBytes } from 'node:crypto'
import { readdir, readFile, rm } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Database } from '../../../src/index.ts'
import type { NodeProcess } from '../../faults/nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../../faults/nemesis/real-cluster.ts'
import { runHoldfast } from '../holdfast-process.ts'
import { until, withNode } from '../indexed-notes.ts'

const HANG_MS = 60_000
const OPTIONS = { timeout: 300_000 }
const ROWS = 600
/** Random, so that compression leaves its first occurrence in a block as it is. */
const SECRET = 'q7zk2xw9vj4hb8mf3t'

const noise = (bytes: number): string => randomBytes(bytes / 2).toString('hex')

/** The files that contain the secret, relative to the data directory. */
async function filesWithSecret(node: NodeProcess): Promise<string[]> {
  const { directory } = node
  const nullIfDeleted = (error: NodeJS.ErrnoException): null => {
    if (error.code === 'ENOENT') return null
    throw error
  }
  const entries = await readdir(directory, { recursive: true, withFileTypes: true })
  const found: string[] = []
  for (const entry of entries.filter((one) => one.isFile() && one.name !== '.reserve')) {
    const path = join(entry.parentPath, entry.name)
    const bytes = await readFile(path).catch(nullIfDeleted)
    // A compaction may have moved the secret to a file that the listing lacks.
    if (bytes === null) return filesWithSecret(node)
    if (bytes.includes(Buffer.from(SECRET))) found.push(relative(directory, path))
  }
  return found
}

async function assertErased(node: NodeProcess): Promise<void> {
  const endMs = performance.now() + HANG_MS
  let found = await filesWithSecret(node)
  for (; found.length > 0 && performance.now() < endMs; found = await filesWithSecret(node)) await sleep(500)
  assert.deepEqual(found, [], `${node.id} keeps dropped values`)
}

async function untilStored(node: NodeProcess, ...places: readonly RegExp[]): Promise<void> {
  await until(`${node.id} has the secret in ${places.join()}`, async () => {
    const found = await filesWithSecret(node)
    return places.every((place) => found.some((path) => place.test(path)))
  })
}

async function start(t: TestContext, nodes: number, ...flags: readonly string[]): Promise<RealCluster> {
  const cluster = await startCluster({ nodes, flags: ['--raft-snapshot-threshold=256KiB', ...flags] })
  t.after(() => cluster.destroy())
  return cluster
}

/** The field `notes` holds the secret. Its values are long enough for a spill file. */
async function createPeople(db: Database, shardBy?: 'tenant'): Promise<void> {
  const schema = { tenant: 'string', kept: 'string', notes: 'string?' } as const
  const people = await db.tables.create('people', { schema, ...(shardBy && { shardBy }) })
  for (let from = 0; from < ROWS; from += 50) {
    const ids = Array.from({ length: 50 }, (_, at) => from + at)
    await people.insert(
      ids.map((id) => ({ id, tenant: `t${id % 40}`, kept: noise(100), notes: `${SECRET} ${noise(1_500)}` })),
    )
  }
}

/** By default, writes enough for a log compaction, and too little for the log history to drop its oldest file. */
async function writeOtherData(db: Database, count = 8): Promise<void> {
  for (let at = 0; at < count; at++) await db.keys.set(`key${at}`, noise(40_000))
}

test('a dropped field is erased on replicas that restart, or return by a copy', OPTIONS, async (t) => {
  const cluster = await start(t, 3)
  const leader = await cluster.leader()
  const [restarted, away] = cluster.nodes.filter((node) => node !== leader) as [NodeProcess, NodeProcess]
  await withNode(leader.directory, createPeople)
  for (const node of cluster.nodes)
    await untilStored(node, /^log\//, /^log-history/, /^engines/, /\.vectors$/)
  await away.kill()

  await withNode(leader.directory, (db) => db.tables.dropField('people', 'notes'))
  const isInHistory = async (): Promise<boolean> =>
    (await filesWithSecret(restarted)).some((path) => path.startsWith('log-history'))
  await until('the erasure has begun', async () => !(await isInHistory()))
  await restarted.kill()
  await restarted.start()
  await withNode(leader.directory, writeOtherData)
  await assertErased(leader)
  await away.start()
  await cluster.untilSettled()

  const results = await Promise.allSettled(cluster.nodes.map(assertErased))
  assert.deepEqual(
    results.filter(({ status }) => status === 'rejected'),
    [],
  )
  assert.match(away.log, /installed a snapshot/)
  assert.equal(await withNode(away.directory, (db) => db.tables.get('people').count()), ROWS)
})

test(
  'a field of a released table is erased from the spill files that a crash has left',
  OPTIONS,
  async (t) => {
    const cluster = await start(t, 3)
    const leader = await cluster.leader()
    const crashed = cluster.nodes.find((node) => node !== leader) as NodeProcess
    await withNode(leader.directory, async (db) => {
      await createPeople(db)
      await untilStored(crashed, /\.vectors$/)
      await crashed.kill()
      await db.tables.get('people').release()
      await db.tables.dropField('people', 'notes')
    })
    await crashed.start()
    for (const node of cluster.nodes) await assertErased(node)
  },
)

test('a dropped field is erased in the group that its shards have left', OPTIONS, async (t) => {
  const cluster = await start(t, 1, '--groups=2')
  const node = cluster.node('n1')
  const moveBuckets = async (group: string): Promise<void> => {
    const words = ['cluster', 'move', '--buckets', '--wait', '0-15', group, '--data-dir', node.directory]
    const { code, err } = await runHoldfast(t, words)
    assert.equal(code, 0, err)
  }
  await withNode(node.directory, async (db) => {
    await createPeople(db, 'tenant')
    // The deleted rows must be too few to cause a compaction of their own.
    for (let round = 0; round < 5; round++) await writeOtherData(db, 30)
    await untilStored(node, /^engines\/group-1/)
    await moveBuckets('2')
    await db.tables.dropField('people', 'notes')
  })
  await assertErased(node)
})

test(
  'a replica that is copied as files erases the values that its sender had yet to erase',
  OPTIONS,
  async (t) => {
    const cluster = await start(t, 3)
    const leader = await cluster.leader()
    const copied = cluster.nodes.find((node) => node !== leader) as NodeProcess
    await copied.kill()
    await withNode(leader.directory, async (db) => {
      await db.keys.set('secret', SECRET)
      for (let at = 0; at < 36; at++) await db.keys.set(`key${at}`, noise(1_000_000))
      await untilStored(leader, /^engines\/group-1\/\d+\.sst/)
      await db.keys.delete('secret')
    })
    await rm(copied.directory, { recursive: true })
    await copied.start([`--join=${leader.peer.host}:${leader.peer.port}`])
    await until('the copy is compacted', () =>
      copied.log.includes('erased the deleted values of a copied replica'),
    )
    assert.match(copied.log, /received the files of a replica[^]*verified the state hash/)
    assert.deepEqual(await filesWithSecret(copied), [])
    assert.equal(
      await withNode(copied.directory, async (db) => (await db.keys.get('key35'))?.length),
      1_000_000,
    )
    assert.deepEqual(await readdir(join(leader.directory, 'engines')), ['group-0', 'group-1'])
  },
)
